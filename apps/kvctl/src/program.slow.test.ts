import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { IncomingMessage, ServerResponse } from "node:http";
import { hostname, tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { Printer } from "./io/print.ts";
import { runProgram } from "./program.ts";

interface Run {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}

async function run(
  argv: readonly string[],
  environment: Record<string, string> = {},
  confirm: ((question: string) => Promise<boolean>) | null = null,
): Promise<Run> {
  let stdout = "";
  let stderr = "";
  const printer = new Printer({
    stdout: { write: (text) => void (stdout += text) },
    stderr: { write: (text) => void (stderr += text) },
  });
  const exitCode = await runProgram(argv, { printer, confirm: () => confirm, environment });
  return { exitCode, stdout, stderr };
}

/** Runs a command with stderr on a terminal, and returns that output. */
async function stderrOnTerminal(
  argv: readonly string[],
  environment: Record<string, string> = {},
): Promise<string> {
  let stderr = "";
  const printer = new Printer({
    stdout: { write: () => undefined },
    stderr: { write: (text) => void (stderr += text), isTerminal: () => true },
  });
  await runProgram(argv, { printer, confirm: () => null, environment });
  return stderr;
}

/** Starts a mock server. `seen` records the method and URL of each request. */
async function serve(
  reply: (response: ServerResponse, request: IncomingMessage) => void,
): Promise<AsyncDisposable & { url: string; seen: string[] }> {
  const seen: string[] = [];
  const server = createServer((request, response) => {
    // Like etcd, the server knows no write IDs. A request that also asks for the features has `*`.
    if (request.method === "GET" && (request.headers["x-kv-write-id"] ?? "*") !== "*")
      return void response.writeHead(404).end();
    seen.push(`${request.method} ${request.url}`);
    reply(response, request);
  });
  await new Promise<void>((resolve) => void server.listen(0, "127.0.0.1", resolve));
  const address = server.address();
  if (address === null || typeof address === "string")
    throw new Error("the server does not listen on a port");
  return {
    url: `http://127.0.0.1:${address.port}`,
    seen,
    [Symbol.asyncDispose]: async () => {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

const KEY = { action: "get", node: { key: "/a", value: "v", modifiedIndex: 3, createdIndex: 3 } };

describe("help", () => {
  test.each([
    [[]],
    [["help"]],
    [["h"]],
    [["-h"]],
    [["--help"]],
    [["--help", "get"]],
    [["-h", "member", "list"]],
  ])("%j lists the commands on stdout", async (argv) => {
    const { exitCode, stdout, stderr } = await run(argv);

    expect({ exitCode, stderr }).toEqual({ exitCode: 0, stderr: "" });
    for (const word of [
      "cluster-health",
      "exec-watch",
      "updatedir",
      "user",
      "role",
      "auth",
      "--endpoints",
      "--total-timeout",
    ]) {
      expect(stdout).toContain(word);
    }
  });

  test.each([
    ["user", /add .*get .*list .*remove .*grant .*revoke .*passwd /s],
    ["role", /add .*get .*list .*remove .*grant .*revoke /s],
    ["auth", /enable .*disable /s],
  ])("%s lists its subcommands", async (group, names) => {
    const { exitCode, stdout } = await run([group]);

    expect(exitCode).toBe(0);
    expect(stdout).toMatch(names);
  });

  test.each([[["member"]], [["help", "member"]], [["member", "--help"]]])(
    "%j lists the subcommands",
    async (argv) => {
      const { exitCode, stdout } = await run(argv);

      expect(exitCode).toBe(0);
      expect(stdout).toMatch(/list .*add .*remove .*update /s);
    },
  );

  test("command help lists the flags", async () => {
    const { exitCode, stdout } = await run(["set", "--help"]);

    expect(exitCode).toBe(0);
    expect(stdout).toContain("Usage: kvctl set [flags] KEY [VALUE]");
    for (const flag of ["--ttl", "--swap-with-value", "--swap-with-index"]) expect(stdout).toContain(flag);
  });

  test.each([
    [["help", "member", "add"], "Usage: kvctl member add [flags] NAME PEERURL\n"],
    [["member", "help", "add"], "Usage: kvctl member add [flags] NAME PEERURL\n"],
    [["member", "add", "-h"], "Usage: kvctl member add [flags] NAME PEERURL\n"],
    [["member", "add", "n1", "--help"], "Usage: kvctl member add [flags] NAME PEERURL\n"],
    [["help", "get", "/a"], "Usage: kvctl get [flags] KEY\n"],
    [["h", "get"], "Usage: kvctl get [flags] KEY\n"],
    [["member", "-h", "add"], "Usage: kvctl member COMMAND\n"],
    [["member", "help"], "Usage: kvctl member COMMAND\n"],
    [["member", "help", "help"], "Usage: kvctl member COMMAND\n"],
    [["help", "help"], "Usage: kvctl [global flags] COMMAND"],
    [["help", "--help"], "Usage: kvctl [global flags] COMMAND"],
    [["help", "-h", "get"], "Usage: kvctl get [flags] KEY\n"],
  ])("%j shows the matching help", async (argv, usage) => {
    const { exitCode, stdout, stderr } = await run(argv);

    expect({ exitCode, stderr }).toEqual({ exitCode: 0, stderr: "" });
    expect(stdout.slice(0, usage.length)).toBe(usage);
  });

  test.each(["--version", "-v", "version"])("%s prints the program name and version", async (flag) => {
    const { exitCode, stdout } = await run([flag]);

    expect(exitCode).toBe(0);
    expect(stdout).toMatch(/^kvctl version \d+\.\d+\.\d+\n$/);
  });
});

describe("usage errors", () => {
  test.each([
    [["nope"], "Error:  unknown command 'nope'\nSee kvctl --help.\n"],
    [["upgrade"], "unknown command 'upgrade'"],
    [["gett", "/a"], "Error:  unknown command 'gett'\n(Did you mean get?)\nSee kvctl --help.\n"],
    [["help", "gett"], "(Did you mean get?)\nSee kvctl --help.\n"],
    [["member", "lst"], "(Did you mean list?)\nSee kvctl member --help.\n"],
    [["help", "member", "lst"], "(Did you mean list?)\nSee kvctl member --help.\n"],
    [["member", "-x"], "unknown flag '-x'\nSee kvctl member --help.\n"],
    [["get", "--nope", "/a"], "unknown flag '--nope'\nSee kvctl get --help.\n"],
    [["get", "--qourum", "/a"], "(Did you mean --quorum?)\nSee kvctl get --help.\n"],
    [["exec-watch", "/a", "sort", "-u"], "flag '-u' is ambiguous here"],
    [["get", "/a", "-o"], "flag --output needs a value"],
    [["put", "/a", "v"], "kvctl set KEY VALUE"],
    [["del", "/a"], "kvctl rm KEY"],
    [["list"], "kvctl ls"],
    [["status"], "kvctl cluster status"],
    [["endpoint", "health"], "kvctl cluster-health"],
    [["snapshot", "save", "file"], "kvctl backup"],
    [["user", "delete", "ann"], "kvctl user remove"],
    [["--foo.bar", "get"], "unknown flag '--foo.bar'\n"],
    [["-1", "get"], "unknown flag '-1'\n"],
    [["get", "--foo.bar"], "unknown flag '--foo.bar'\nSee kvctl get --help.\n"],
    [["--frob", "get", "/a"], "unknown flag '--frob'\nSee kvctl --help.\n"],
    [["--endpoint"], "flag --endpoint needs a value\nSee kvctl --help.\n"],
    [["set", "/a", "v", "--ttl"], "flag --ttl needs a value\nSee kvctl set --help.\n"],
    [
      ["set", "/a", "v", "--ttl", "soon"],
      'flag --ttl must be whole seconds, such as 30, 30s or 5m, got "soon"\nSee kvctl set --help.\n',
    ],
    [["--timeout", "abc", "get", "/a"], 'such as 30, 300ms or 1m30s, got "abc"\nSee kvctl --help.\n'],
    [
      ["-o", "yaml", "get", "/a"],
      "unsupported output format 'yaml' (allowed: simple, extended, json, table)\nSee kvctl --help.\n",
    ],
    [["watch", "/a", "--count", "0"], "--count must be at least 1"],
    [["watch", "/a", "--after-index", "-5"], "--after-index must not be negative"],
    [["-o", "table", "watch"], "key required"],
    [["import", "/a", "file"], "at most one key; use --file"],
    [["export", "/a", "/b"], "at most one key"],
    [["ls", "--recursive=maybe"], 'invalid boolean value "maybe"'],
  ])("%j prints the reason on stderr and exits with 1", async (argv, reason) => {
    const { exitCode, stdout, stderr } = await run(argv);

    expect({ exitCode, stdout }).toEqual({ exitCode: 1, stdout: "" });
    expect(stderr).toContain(reason);
  });
});

test.each([
  "get /a -o json --no-sync --endpoints URL",
  "-o extended get --quorum /a -o json --no-sync --endpoints=URL",
  "--no-sync set --ttl 5 /a v --endpoints URL -o json",
])("accepts global flags after the command: %s", async (line) => {
  await using server = await serve((response) => response.end(JSON.stringify(KEY)));

  const { stdout } = await run(line.replace("URL", server.url).split(" "));

  expect(JSON.parse(stdout)).toMatchObject({ node: { value: "v" } });
});

test("accepts global flags between a group and its command", async () => {
  await using server = await serve((response) => response.end('{"roles":[]}'));

  await run(["role", "--no-sync", "--endpoints", server.url, "list"]);

  expect(server.seen).toEqual(["GET /v2/auth/roles?quorum=true"]);
});

describe("-o table", () => {
  const at = { modifiedIndex: 4, createdIndex: 3 };

  test("ls shows keys with values, TTLs and indexes, and directories with a slash", async () => {
    const file = { key: "/d/a", value: "v", ttl: 5, expiration: "2026-01-01T00:00:00Z", ...at };
    const nodes = [file, { key: "/d/e", dir: true, nodes: [{ key: "/d/e/f", value: "w", ...at }], ...at }];
    await using server = await serve((response) => {
      response.end(JSON.stringify({ action: "get", node: { key: "/d", dir: true, nodes, ...at } }));
    });

    const { exitCode, stdout } = await run([
      "--no-sync",
      "--endpoints",
      server.url,
      "-o",
      "table",
      "ls",
      "/d",
    ]);

    expect(exitCode).toBe(0);
    expect(stdout).toBe(
      "KEY     TYPE  VALUE  TTL  CREATED  MODIFIED\n" +
        "/d/a    file  v      5    3        4\n" +
        "/d/e/   dir               3        4\n" +
        "/d/e/f  file  w           3        4\n",
    );
  });

  test("ls of a key prints one row", async () => {
    await using server = await serve((response) => response.end(JSON.stringify(KEY)));

    const { stdout } = await run(["--no-sync", "--endpoints", server.url, "-o", "table", "ls", "/a"]);

    expect(stdout).toBe("KEY  TYPE  VALUE  TTL  CREATED  MODIFIED\n/a   file  v           3        3\n");
  });

  test("member list shows the leader", async () => {
    const n1 = { id: "1", name: "n1", peerURLs: ["http://h:1"], clientURLs: ["http://h:2", "http://h:3"] };
    const n2 = { id: "2", name: "", peerURLs: ["http://h:4"], clientURLs: [] };
    await using server = await serve((response, { url }) => {
      response.end(JSON.stringify(url === "/v2/members" ? { members: [n1, n2] } : n1));
    });

    const argv = ["--no-sync", "--endpoints", server.url, "-o", "table", "member", "list"];

    expect((await run(argv)).stdout).toBe(
      "ID  NAME  PEER URLS   CLIENT URLS            LEADER\n" +
        "1   n1    http://h:1  http://h:2,http://h:3  yes\n" +
        "2         http://h:4                         no\n",
    );
  });

  test.each([
    [[], "1: name=n1 peerURLs=http://h:1 clientURLs=http://h:2 isLeader=false\n"],
    [["-o", "table"], "ID  NAME  PEER URLS   CLIENT URLS  LEADER\n1   n1    http://h:1  http://h:2   no\n"],
  ])("member list prints the members but fails if there is no leader: %j", async (flags, stdout) => {
    const n1 = { id: "1", name: "n1", peerURLs: ["http://h:1"], clientURLs: ["http://h:2"] };
    await using server = await serve((response, { url }) => {
      if (url !== "/v2/members") response.statusCode = 503;
      response.end(JSON.stringify(url === "/v2/members" ? { members: [n1] } : { message: "no leader" }));
    });

    const argv = ["--no-sync", "--endpoints", server.url, ...flags, "member", "list"];

    expect(await run(argv)).toEqual({
      exitCode: 1,
      stdout,
      stderr: "Failed to get leader:  client: etcd cluster is unavailable or misconfigured\n",
    });
  });

  test.each([["member"], ["user"]])("%s list prints per-endpoint errors on a terminal", async (group) => {
    await using server = await serve((response) => {
      response.statusCode = 500;
      response.end('{"message":"the disk is full"}');
    });

    const argv = ["--no-sync", "--endpoints", server.url, group, "list"];

    expect(await stderrOnTerminal(argv)).toBe(
      "client: etcd cluster is unavailable or misconfigured\n" +
        `error #0: ${server.url} answered status 500: the disk is full\n`,
    );
  });

  test("--debug prints per-endpoint errors without a terminal", async () => {
    await using server = await serve((response) => {
      response.statusCode = 500;
      response.end('{"message":"the disk is full"}');
    });

    const { stderr } = await run(["--debug", "--no-sync", "--endpoints", server.url, "user", "list"]);

    expect(stderr).toMatch(/misconfigured\nerror #0: .* answered status 500: the disk is full\n$/);
  });

  test("rejects a command without table support before connecting", async () => {
    expect(await run(["-o", "table", "get", "/a"])).toEqual({
      exitCode: 1,
      stdout: "",
      stderr: "Error:  kvctl get does not support table output\nSee kvctl get --help.\n",
    });
  });
});

describe("rm --recursive", () => {
  const at = { modifiedIndex: 3, createdIndex: 3 };
  const leaf = { key: "/d/a", value: "v", ...at };
  const tree = {
    key: "/d",
    dir: true,
    nodes: [leaf, { key: "/d/e", dir: true, nodes: [leaf], ...at }],
    ...at,
  };

  async function remove(...words: readonly string[]): Promise<Run & { seen: string[]; questions: string[] }> {
    await using server = await serve((response, { method }) => {
      response.end(JSON.stringify({ action: method === "GET" ? "get" : "delete", node: tree }));
    });
    const questions: string[] = [];
    const [reply, ...flags] = words;
    const confirm = (question: string): Promise<boolean> => {
      questions.push(question.replace(server.url, "URL"));
      return Promise.resolve(reply === "yes");
    };
    const argv = ["--no-sync", "--endpoints", server.url, "rm", "--recursive", ...flags, "/d"];
    const done = await run(argv, {}, reply === "no terminal" ? null : confirm);
    return { ...done, seen: server.seen.map((line) => line.split(" ", 1)[0] ?? ""), questions };
  }

  test("prompts with the endpoint and the number of keys", async () => {
    expect(await remove("yes")).toEqual({
      exitCode: 0,
      stdout: "",
      stderr: "",
      seen: ["GET", "DELETE"],
      questions: ["At URL: Remove /d with 3 keys in it? [y/N] "],
    });
  });

  test.each([
    ["--recursive /d --with-value WRONG", "DELETE /v2/keys/d?prevValue=WRONG"],
    ["--dir /d/a --with-index=1", "DELETE /v2/keys/d/a?prevIndex=1"],
  ])("rm %s sends its condition", async (line, request) => {
    await using server = await serve((response) =>
      response.end(JSON.stringify({ action: "delete", node: leaf })),
    );

    await run(["--no-sync", "--endpoints", server.url, "rm", ...line.split(" ")]);

    expect(server.seen).toEqual([request]);
  });

  test("reconnects after the prompt, so that --total-timeout restarts", async () => {
    let url = "";
    await using server = await serve((response, { method, url: path }) => {
      const members = [{ id: "1", name: "n1", peerURLs: ["http://h:1"], clientURLs: [url] }];
      const event = { action: method === "GET" ? "get" : "delete", node: tree };
      response.end(JSON.stringify(path === "/v2/members" ? { members } : event));
    });
    url = server.url;

    await run(["--endpoints", url, "rm", "--recursive", "/d"], {}, () => Promise.resolve(true));

    expect(server.seen.map((line) => line.split("?", 1)[0])).toEqual([
      "GET /v2/members",
      "GET /v2/keys/d",
      "GET /v2/members",
      "DELETE /v2/keys/d",
    ]);
  });

  test("shows the root as /", async () => {
    const root = { ...tree, key: undefined };
    await using server = await serve((response) =>
      response.end(JSON.stringify({ action: "get", node: root })),
    );
    const questions: string[] = [];
    const confirm = (question: string): Promise<boolean> => {
      questions.push(question);
      return Promise.resolve(false);
    };

    await run(["--no-sync", "--endpoints", server.url, "rm", "--recursive", "/"], {}, confirm);

    expect(questions).toEqual([`At ${server.url}: Remove / with 3 keys in it? [y/N] `]);
  });

  test("removes nothing if the user declines", async () => {
    expect(await remove("no")).toMatchObject({
      exitCode: 1,
      stderr: "nothing was removed\n",
      seen: ["GET"],
    });
  });

  test.each([["no terminal"], ["no", "--yes"]])("does not prompt with %j", async (...words) => {
    expect(await remove(...words)).toMatchObject({ exitCode: 0, seen: ["DELETE"], questions: [] });
  });
});

async function removeMember(
  reply: boolean | null,
  ...flags: readonly string[]
): Promise<Run & { seen: string[]; questions: string[] }> {
  const members = [{ id: "abc", name: "n1", peerURLs: ["http://h:1"], clientURLs: ["http://h:2"] }];
  await using server = await serve((response) => response.end(JSON.stringify({ members })));
  const questions: string[] = [];
  const confirm = (question: string): Promise<boolean> => {
    questions.push(question);
    return Promise.resolve(reply === true);
  };
  const argv = ["--no-sync", "--endpoints", server.url, "member", "remove", ...flags, "abc"];
  const done = await run(argv, {}, reply === null ? null : confirm);
  return { ...done, seen: server.seen, questions };
}

describe("member remove", () => {
  const QUESTION =
    "This is the only member; removing it shuts down the cluster. Remove member abc (n1) permanently? [y/N] ";
  const LIST = "GET /v2/members";
  const REMOVE = "DELETE /v2/members/abc";

  test.each<[string, boolean | null, string[], object]>([
    [
      "removes the member if confirmed",
      true,
      [],
      { exitCode: 0, seen: [LIST, REMOVE], questions: [QUESTION] },
    ],
    [
      "keeps the member if declined",
      false,
      [],
      { exitCode: 1, stderr: "nothing was removed\n", seen: [LIST], questions: [QUESTION] },
    ],
    ["does not prompt in a script", null, [], { exitCode: 0, seen: [LIST, REMOVE], questions: [] }],
    ["does not prompt with --yes", false, ["--yes"], { exitCode: 0, seen: [LIST, REMOVE], questions: [] }],
  ])("%s", async (_what, reply, flags, expected) => {
    expect(await removeMember(reply, ...flags)).toMatchObject(expected);
  });

  test.each([
    [1, /^This was the only member\. Keep its data directory, /],
    [2, /^$/],
  ])("after removing one of %i members, warns only if it held the last copy", async (count, expected) => {
    const members = Array.from({ length: count }, (_, i) => ({
      id: `${i}`,
      name: `n${i}`,
      peerURLs: [`http://h:${i}`],
      clientURLs: [],
    }));
    await using server = await serve((response) => response.end(JSON.stringify({ members })));

    const argv = ["--no-sync", "--endpoints", server.url, "member", "remove", "--yes", "0"];

    expect(await stderrOnTerminal(argv)).toMatch(expected);
  });
});

test("member add passes on a gateway's error", async () => {
  const members = [{ id: "1", name: "g", peerURLs: [], clientURLs: ["http://127.0.0.1:1"] }];
  const message = "this is a gateway";
  await using server = await serve((response, { method }) => {
    if (method === "POST") response.statusCode = 403;
    response.end(JSON.stringify(method === "POST" ? { message } : { members }));
  });

  const argv = ["--no-sync", "--endpoints", server.url, "member", "add", "new", "http://h:9"];

  expect(await run(argv)).toEqual({ exitCode: 1, stdout: "", stderr: `${message}\n` });
});

test("an endpoint flag beats the variable of another one", async () => {
  await using server = await serve((response) => response.end(JSON.stringify(KEY)));
  const argv = ["--no-sync", "--peers", server.url, "get", "/a"];

  expect(await run(argv, { ETCDCTL_ENDPOINTS: "http://127.0.0.1:1" })).toEqual({
    exitCode: 0,
    stdout: "v\n",
    stderr: "",
  });
});

test.each([
  ["without the role guest", 201, [], []],
  ["with a guest role that can write all keys", 409, ["/*"], ["/*"]],
  ["with etcd 2.1's guest role", 409, ["*"], ["*"]],
  ["with both", 409, ["*", "/*"], ["/*", "*"]],
  ["with a restricted guest role", 409, [], []],
])("auth enable reports an existing guest role that is open: %s", async (_what, status, write, expected) => {
  await using server = await serve((response, { method, url }) => {
    if (method === "PUT" && url === "/v2/auth/roles/guest") response.statusCode = status;
    const role = { role: "guest", permissions: { kv: { read: write, write } } };
    response.end(
      JSON.stringify(response.statusCode === 409 ? { message: "Role guest already exists." } : role),
    );
  });
  const argv = ["--no-sync", "--endpoints", server.url, "auth", "enable"];

  const stderr = await stderrOnTerminal(argv);
  const paths = stderr.matchAll(/role revoke guest --path '(.+)' --readwrite/g);
  expect([...paths].map(([, path]) => path)).toEqual(expected);
  expect(await run(argv)).toEqual({ exitCode: 0, stdout: "Authentication Enabled\n", stderr });
  expect(server.seen.filter((line) => line.startsWith("PUT /v2/auth/enable"))).toHaveLength(2);
});

test.each([
  ["*", 0, ""],
  ["web", 1, "Not canonical path; please use `-path=/web`\n"],
])("role revoke accepts a non-canonical path only if the role has it: %s", async (path, exitCode, stderr) => {
  await using server = await serve((response) => {
    response.end(JSON.stringify({ role: "guest", permissions: { kv: { read: ["*"], write: ["*"] } } }));
  });
  const revoke = ["role", "revoke", "guest", "--path", path, "--readwrite"];

  expect(await run(["--no-sync", "--endpoints", server.url, ...revoke])).toMatchObject({ exitCode, stderr });
  expect(server.seen.some((line) => line.startsWith("PUT"))).toBe(exitCode === 0);
});

describe("files", () => {
  let directory: string;
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "kvctl-program-"));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  function file(name: string, content: string): string {
    const path = join(directory, name);
    writeFileSync(path, content);
    return path;
  }

  test.each([
    ["the file", ["--password-file"], {}, "from the file"],
    ["the file before the variable", ["--password-file"], { ETCDCTL_PASSWORD: "variable" }, "from the file"],
    ["the variable", [], { ETCDCTL_PASSWORD: "variable" }, "variable"],
  ])("reads the password from %s", async (_what, flags, environment, password) => {
    let sent: string | undefined;
    await using server = await serve((response, { headers }) => {
      sent = headers.authorization;
      response.end(JSON.stringify(KEY));
    });
    const path = file("password", "from the file\r\n");
    const argv = [
      "--no-sync",
      "--endpoints",
      server.url,
      "-u",
      "ann",
      ...flags.flatMap((flag) => [flag, path]),
    ];

    expect((await run([...argv, "get", "/a"], environment)).exitCode).toBe(0);
    expect(sent).toBe(`Basic ${Buffer.from(`ann:${password}`).toString("base64")}`);
  });

  test("names invalid certificate files", async () => {
    const [cert, key] = [file("cert", "no certificate"), file("key", "no key")];

    const { exitCode, stderr } = await run([
      "--no-sync",
      "--cert-file",
      cert,
      "--key-file",
      key,
      "get",
      "/a",
    ]);

    expect(exitCode).toBe(1);
    expect(stderr).toMatch(/^Error: {2}.*\n$/);
    expect(stderr).toContain(`${cert}, ${key}: `);
  });

  test.each([
    ["expired during the import gets it again", undefined, ["PUT"]],
    ["has not expired keeps its expiration", "2100-01-01T00:00:00Z", []],
  ])("a directory whose TTL %s", async (_what, expiration, expected) => {
    const node = { key: "/s", dir: true, expiration, modifiedIndex: 3, createdIndex: 3 };
    await using server = await serve((response) => response.end(JSON.stringify({ action: "get", node })));
    const lines = [
      '{"key":"/s","dir":true,"ttl":1}',
      '{"key":"/s/a","value":"v"}',
      '{"key":"/l","dir":true,"ttl":9999}',
    ];
    const path = file("export", lines.join("\n"));

    const { exitCode } = await run(["--no-sync", "--endpoints", server.url, "import", "--file", path]);

    expect(exitCode).toBe(0);
    expect(server.seen.slice(3)).toEqual([
      "PUT /v2/keys/s/a",
      "GET /v2/keys/s?quorum=true",
      ...expected.map((method) => `${method} /v2/keys/s?dir=true&prevExist=true`),
    ]);
  });

  test("import retries a leader loss only after its first successful write", async () => {
    const absent = new Map<number, string>();
    let count = 0;
    await using server = await serve((response) => {
      const reason = absent.get(++count);
      if (reason !== undefined) response.statusCode = 503;
      response.end(reason ?? JSON.stringify(KEY));
    });
    const lines = [{ key: "", dir: true }, ...["/a", "/b", "/c"].map((key) => ({ key, value: "v" }))];
    const argv = ["--no-sync", "--endpoints", server.url, "import", "-c", "1", "--file"];
    const path = file("export", JSON.stringify(lines));

    // The first request is for the server's features.
    absent.set(3, '{"message":"no leader"}').set(4, "<html>a proxy reaches no member</html>");
    expect(await run([...argv, path])).toEqual({ exitCode: 0, stdout: "", stderr: "imported 4 of 4 keys\n" });

    absent.set(count + 2, '{"message":"no leader"}');
    expect(await run([...argv, path])).toMatchObject({ exitCode: 4 });
  });

  test("import without KEY shows the target on a terminal", async () => {
    await using server = await serve((response) => response.end(JSON.stringify(KEY)));
    const argv = ["--no-sync", "--endpoints", server.url, "import", "--file"];
    const path = file("export", '{"key":"/a","value":"v"}');

    expect(await stderrOnTerminal([...argv, path])).toMatch(/imported 1 of 1 keys below \/\n$/);
    expect((await run([...argv, path])).stderr).toBe("imported 1 of 1 keys\n");
  });

  test("rejects import --hidden KEY without --snap only on a terminal", async () => {
    await using server = await serve((response) => response.end(JSON.stringify(KEY)));
    const path = file("export", '{"key":"/a","value":"v"}');
    const argv = ["--no-sync", "--endpoints", server.url, "import", "--hidden", "/_b", "--file", path];

    expect(await stderrOnTerminal(argv)).toContain("--hidden KEY requires --snap");
    expect(server.seen).toEqual([]);

    expect(await run(argv)).toMatchObject({ exitCode: 0, stderr: "imported 1 of 1 keys\n" });
    expect(server.seen).toEqual(["PUT /v2/keys/a"]);
  });

  test("ignores blank lines in an export, with any line ending", async () => {
    await using server = await serve((response) => response.end(JSON.stringify(KEY)));
    const path = file("export", '{"key":"","value":"v"}\r\n\r\n\n  \n');

    expect(await run(["--no-sync", "--endpoints", server.url, "diff", "/a", "--file", path])).toEqual({
      exitCode: 0,
      stdout: "",
      stderr: "",
    });
  });
});

describe("with a server", () => {
  test("accepts host:port as an endpoint", async () => {
    await using server = await serve((response) => response.end(JSON.stringify(KEY)));

    const { stdout } = await run(["--no-sync", "get", "/a"], {
      ETCDCTL_ENDPOINTS: server.url.replace("http://", ""),
    });

    expect(stdout).toBe("v\n");
    expect(server.seen).toEqual(["GET /v2/keys/a?quorum=true&recursive=false&sorted=false"]);
  });

  test("reaches a remote endpoint through the proxy", async () => {
    await using proxy = await serve((response) => response.end(JSON.stringify(KEY)));

    const { stdout } = await run(["--no-sync", "--endpoints", "http://etcd.invalid:2379", "get", "/a"], {
      http_proxy: proxy.url,
    });

    expect(stdout).toBe("v\n");
    expect(proxy.seen).toEqual([
      "GET http://etcd.invalid:2379/v2/keys/a?quorum=true&recursive=false&sorted=false",
    ]);
  });

  test("keeps the given endpoint if remote members advertise localhost", async () => {
    await using own = await serve((response) => response.end(JSON.stringify(KEY)));
    const members = [{ id: "1", name: "n1", peerURLs: ["http://h:1"], clientURLs: [own.url] }];
    await using proxy = await serve((response, { url }) => {
      response.end(JSON.stringify(url?.endsWith("/v2/members") === true ? { members } : KEY));
    });

    const { stdout } = await run(["--endpoints", "http://etcd.invalid:2379", "get", "/a"], {
      http_proxy: proxy.url,
    });

    expect(stdout).toBe("v\n");
    expect(own.seen).toEqual([]);
  });

  test("keeps using a tunnel if its members advertise localhost", async () => {
    await using other = await serve((response) => response.end(JSON.stringify(KEY)));
    const members = [{ id: "1", name: "n1", peerURLs: ["http://h:1"], clientURLs: [other.url] }];
    await using tunnel = await serve((response, { url }) => {
      response.end(JSON.stringify(url === "/v2/members" ? { members } : KEY));
    });

    await run(["--endpoints", tunnel.url, "set", "/a", "v"]);

    expect(tunnel.seen).toEqual(["GET /v2/members", "PUT /v2/keys/a"]);
    expect(other.seen).toEqual([]);
  });

  test("--timeout covers only the response headers, as in etcdctl", async () => {
    await using server = await serve((response) => {
      response.write('{"action":"get","node":');
      setTimeout(() => response.end(`${JSON.stringify(KEY.node)}}`), 1_300);
    });

    const argv = ["--no-sync", "--timeout", "1s", "--endpoints", server.url, "get", "/a"];

    expect(await run(argv)).toEqual({ exitCode: 0, stdout: "v\n", stderr: "" });
  });

  test.each([
    [
      true,
      "These are the URLs that the members advertise. To use only the given endpoints, add --no-sync.\n",
    ],
    [false, ""],
  ])("explains unreachable advertised URLs only on a terminal: %j", async (isTerminal, hint) => {
    const clientURLs = ["http://etcd.invalid:1"];
    const members = [{ id: "1", name: "n1", peerURLs: ["http://h:1"], clientURLs }];
    await using server = await serve((response) => response.end(JSON.stringify({ members })));
    let stderr = "";
    const printer = new Printer({
      stdout: { write: () => undefined },
      stderr: { write: (text) => void (stderr += text), isTerminal: () => isTerminal },
    });

    const argv = ["--endpoints", server.url, "get", "/a"];
    const exitCode = await runProgram(argv, { printer, confirm: () => null, environment: {} });

    expect(exitCode).toBe(2);
    expect(stderr.replace(/error #0: .*/, "")).toBe(
      `Error:  client: etcd cluster is unavailable or misconfigured\n\n\n${hint}`,
    );
  });

  test.each([
    ["get", "/a"],
    ["member", "list"],
  ])("does not describe unreachable endpoints as advertised: %s %s", async (...words) => {
    let stderr = "";
    const printer = new Printer({
      stdout: { write: () => undefined },
      stderr: { write: (text) => void (stderr += text), isTerminal: () => true },
    });
    const argv = ["--endpoints", "http://127.0.0.1:1", ...words];

    await runProgram(argv, { printer, confirm: () => null, environment: {} });

    expect(stderr).toContain("cluster is unavailable");
    expect(stderr).not.toContain("advertise");
  });

  test("suggests --no-sync if the cluster advertises no URLs", async () => {
    await using server = await serve((response) => response.end('{"members":[]}'));

    const { exitCode, stderr } = await run(["--endpoints", server.url, "get", "/a"]);

    expect(exitCode).toBe(4);
    expect(stderr).toContain("etcd cluster has no published client endpoints.\nTry '--no-sync'");
  });

  test("does not retry a write with an unknown outcome on another endpoint", async () => {
    await using first = await serve((response) => response.destroy());
    await using second = await serve((response) => response.destroy());

    const { exitCode, stderr } = await run([
      "--no-sync",
      "--endpoints",
      `${first.url},${second.url}`,
      "set",
      "/a",
      "v",
    ]);

    expect(exitCode).toBe(4);
    expect(stderr).toMatch(
      /^Error: {2}client: etcd cluster is unavailable or misconfigured\nerror #0: .*\n\n$/,
    );
    const writes = [...first.seen, ...second.seen].filter((request) => !request.startsWith("GET"));
    expect(writes).toEqual(["PUT /v2/keys/a"]);
  });

  test("export gives expired but still listed keys a TTL of one second", async () => {
    const at = { modifiedIndex: 3, createdIndex: 3 };
    const expiration = "2020-01-01T00:00:00Z";
    const nodes = [
      { key: "/d/live", value: "1", expiration: "2100-01-01T00:00:00Z", ttl: 60, ...at },
      { key: "/d/now", value: "2", expiration, ...at },
      { key: "/d/over", value: "3", expiration, ttl: -9, ...at },
    ];
    await using server = await serve((response) => {
      response.end(JSON.stringify({ action: "get", node: { key: "/d", dir: true, nodes, ...at } }));
    });

    const { stdout } = await run(["--no-sync", "--endpoints", server.url, "export", "/d"]);

    expect(stdout.trim().split("\n").slice(1)).toEqual([
      '{"key":"/live","value":"1","ttl":60}',
      '{"key":"/now","value":"2","ttl":1}',
      '{"key":"/over","value":"3","ttl":1}',
    ]);
  });

  test("--total-timeout 0 disables the timeout", async () => {
    await using server = await serve((response) => response.end(JSON.stringify(KEY)));

    const { exitCode } = await run([
      "--no-sync",
      "--total-timeout",
      "0",
      "--endpoints",
      server.url,
      "get",
      "/a",
    ]);

    expect(exitCode).toBe(0);
  });

  test.each([
    ["export", ["export", "/a"], 0],
    ["diff", ["diff", "/a", "/a"], 0],
    ["get", ["get", "/a"], 0],
    ["get --stale, as etcdctl's", ["get", "--stale", "/a"], 2],
  ])(
    "only recursive and linearizable reads get a longer default timeout: %s",
    async (_what, words, status) => {
      await using server = await serve(
        (response) => void setTimeout(() => response.end(JSON.stringify(KEY)), 1_200),
      );

      const { exitCode } = await run(["--no-sync", "--endpoints", server.url, ...words]);

      expect(exitCode).toBe(status);
    },
  );

  test("export fails over from a hung member within the normal timeout", async () => {
    let hanging: string | undefined;
    const reply = (response: ServerResponse): void => {
      const { host } = response.req.headers;
      hanging ??= host; // whichever server is contacted first
      if (host === hanging) return;
      if (response.req.url?.startsWith("/kv/") === true) response.writeHead(404).end("404 page not found\n"); // as on etcd
      else response.end(JSON.stringify(KEY));
    };
    await using one = await serve(reply);
    await using other = await serve(reply);

    const ended = await run(["--no-sync", "--endpoints", `${one.url},${other.url}`, "export", "/a"]);

    expect(ended).toEqual({ exitCode: 0, stdout: '{"key":"","value":"v"}\n', stderr: "" });
  });

  test("accepts a response above the client's default size limit", async () => {
    const value = "v".repeat(65 * 1024 * 1024);
    await using server = await serve((response) => {
      response.end(JSON.stringify({ ...KEY, node: { ...KEY.node, value } }));
    });

    const argv = [
      "--no-sync",
      "--timeout",
      "1m",
      "--total-timeout",
      "0",
      "--endpoints",
      server.url,
      "get",
      "/a",
    ];
    const { exitCode, stdout, stderr } = await run(argv);

    expect({ exitCode, length: stdout.length, stderr }).toEqual({
      exitCode: 0,
      length: value.length + 1,
      stderr: "",
    });
  });

  test("--total-timeout aborts the command", async () => {
    await using server = await serve(() => undefined);

    const { exitCode, stderr } = await run([
      "--no-sync",
      "--total-timeout",
      "20ms",
      "--endpoints",
      server.url,
      "get",
      "/a",
    ]);

    expect({ exitCode, stderr }).toEqual({ exitCode: 2, stderr: "Error:  context deadline exceeded\n" });
  });

  test("exits with 2, not 4, if the endpoint sync times out", async () => {
    await using server = await serve(() => undefined);

    const { exitCode, stderr } = await run([
      "--total-timeout",
      "20ms",
      "--endpoints",
      server.url,
      "get",
      "/a",
    ]);

    expect({ exitCode, stderr }).toEqual({ exitCode: 2, stderr: "Error:  context deadline exceeded\n" });
  });

  test("a broken watch reconnects once and then fails, even with --forever", async () => {
    await using server = await serve((response) => response.destroy());

    const { exitCode, stderr } = await run([
      "--no-sync",
      "--endpoints",
      server.url,
      "watch",
      "--forever",
      "/a",
    ]);

    expect(exitCode).toBe(4);
    expect(stderr).toContain("client: etcd cluster is unavailable or misconfigured");
    expect(server.seen).toEqual([
      "GET /v2/keys/a?recursive=false&wait=true",
      "GET /v2/keys/a?recursive=false&wait=true",
    ]);
  });

  test("watch --resume fails over to a member added after it started", async () => {
    vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
    onTestFinished(() => void vi.useRealTimers());
    const urls: string[] = [];
    const listed = (): string =>
      JSON.stringify({
        members: urls.map((url, at) => ({ id: `a${at}`, name: `m${at}`, peerURLs: [], clientURLs: [url] })),
      });
    const watching = Promise.withResolvers<void>();
    const renewed = Promise.withResolvers<void>();
    let listCount = 0;
    await using first = await serve((response, { url }) => {
      if (url === "/v2/members") {
        // One request at startup, and two for the periodic sync.
        response.end(listed(), () => {
          if (++listCount === 3) renewed.resolve();
        });
        return;
      }
      response.writeHead(200, { "x-etcd-index": "2" }).flushHeaders();
      watching.resolve();
    });
    await using second = await serve((response) => response.end(JSON.stringify(KEY)));
    urls.push(first.url);

    const watch = run(["--endpoints", first.url, "watch", "--resume", "/a"]);
    await watching.promise;
    urls.push(second.url);
    vi.advanceTimersByTime(5 * 60_000);
    await renewed.promise;
    await first[Symbol.asyncDispose]();

    expect(await watch).toEqual({ exitCode: 0, stdout: "v\n", stderr: "" });
  });

  test("a watch from a cleared index fails with the server's error", async () => {
    const cleared = {
      errorCode: 401,
      message: "The event in requested index is outdated and cleared",
      cause: "the requested history has been cleared [51/2]",
      index: 1050,
    };
    await using server = await serve((response) => response.writeHead(400).end(JSON.stringify(cleared)));

    const { exitCode, stderr } = await run([
      "--no-sync",
      "--endpoints",
      server.url,
      "watch",
      "--after-index",
      "1",
      "/a",
    ]);

    expect(exitCode).toBe(4);
    expect(stderr).toBe(
      "Error:  401: The event in requested index is outdated and cleared (the requested history has been cleared [51/2]) [1050]\n",
    );
    expect(server.seen).toEqual(["GET /v2/keys/a?recursive=false&wait=true&waitIndex=2"]);
  });

  test("watch skips directory events, even if only prevNode has `dir`", async () => {
    const directory = { action: "set", node: { key: "/a/d", dir: true, modifiedIndex: 4, createdIndex: 4 } };
    const expired = {
      action: "expire",
      node: { key: "/a/d", modifiedIndex: 5, createdIndex: 4 },
      prevNode: directory.node,
    };
    const replies = [directory, expired, { ...KEY, action: "set" }];
    await using server = await serve((response) => response.end(JSON.stringify(replies.shift())));

    const { stdout } = await run(["--no-sync", "--endpoints", server.url, "watch", "--recursive", "/a"]);

    expect(stdout).toBe("[set] /a\nv\n");
  });

  test("member remove suggests the ID if given a name", async () => {
    const n1 = { id: "abc", name: "n1", peerURLs: ["http://h:1"], clientURLs: ["http://h:2"] };
    await using server = await serve((response) => response.end(JSON.stringify({ members: [n1] })));

    const { exitCode, stderr } = await run([
      "--no-sync",
      "--endpoints",
      server.url,
      "member",
      "remove",
      "n1",
    ]);

    expect(exitCode).toBe(1);
    expect(stderr).toMatch(
      /^Found a member named n1; .*\n\tkvctl member remove abc\n.*\n\nCouldn't find a member in the cluster with an ID of n1.\n$/,
    );
    expect(server.seen).toEqual(["GET /v2/members"]);
  });

  test("member add prints the startup settings", async () => {
    const n1 = { id: "1", name: "n1", peerURLs: ["http://h:1"], clientURLs: ["http://h:2"] };
    const added = { id: "2", name: "", peerURLs: ["http://h:3"], clientURLs: [] };
    await using server = await serve((response, { method }) => {
      response.end(JSON.stringify(method === "POST" ? added : { members: [n1, added] }));
    });

    const { stdout } = await run([
      "--no-sync",
      "--endpoints",
      server.url,
      "member",
      "add",
      "newone",
      "http://h:3",
    ]);

    expect(stdout).toBe(
      "Added member named newone with ID 2 to cluster\n\n" +
        'ETCD_NAME="newone"\nETCD_INITIAL_CLUSTER="n1=http://h:1,newone=http://h:3"\nETCD_INITIAL_CLUSTER_STATE="existing"\n',
    );
  });

  test.each([
    [1, /^The cluster has no quorum until new starts at http:\/\/h:9\. .*--force-new-cluster\.\n$/],
    [2, /^$/],
  ])("adding to %i members warns on a terminal if quorum needs the new member", async (count, hint) => {
    const started = Array.from({ length: count }, (_, i) => ({
      id: String(i + 1),
      name: `n${i}`,
      peerURLs: [`http://h:${i}`],
      clientURLs: ["http://h:8"],
    }));
    const added = { id: "9", name: "", peerURLs: ["http://h:9"], clientURLs: [] };
    const members = [...started];
    await using server = await serve((response, { method }) => {
      if (method === "POST") members.push(added);
      response.end(JSON.stringify(method === "POST" ? added : { members }));
    });
    let stderr = "";
    const printer = new Printer({
      stdout: { write: () => undefined },
      stderr: { write: (text) => void (stderr += text), isTerminal: () => true },
    });

    const argv = ["--no-sync", "--endpoints", server.url, "member", "add", "new", "http://h:9"];
    await runProgram(argv, { printer, confirm: () => null, environment: {} });

    expect(stderr).toMatch(hint);
  });

  test.each([
    // The third of three members is down.
    [["remove", "2"], "Only 1 of the 2 other members can be reached"],
    [["remove", "3"], ""],
    [["add", "new", "http://h:9"], "Only 2 of the 3 members can be reached"],
  ])("warns before a change that would lose quorum: member %j", async (words, warning) => {
    await using server = await serve((response, { method, url }) => {
      const members = [1, 2, 3].map((number) => ({
        id: String(number),
        name: `n${number}`,
        peerURLs: [`http://h:${number}`],
        clientURLs: [number === 3 ? "http://127.0.0.1:1" : `http://${response.req.headers.host}`],
      }));
      if (url === "/health") response.end('{"health":"true"}');
      else response.end(JSON.stringify(method === "GET" ? { members } : members[0]));
    });
    const questions: string[] = [];
    const decline = (question: string): Promise<boolean> => (
      questions.push(question),
      Promise.resolve(false)
    );

    const argv = ["--no-sync", "--endpoints", server.url, "member", ...words];
    const { exitCode, stderr } = await run(argv, {}, decline);

    expect([exitCode, stderr]).toEqual([1, expect.stringMatching(/^nothing was (added|removed)\n$/)]);
    expect(questions).toHaveLength(1);
    expect(questions[0]?.startsWith(warning === "" ? "Remove member 3 (n3)" : warning)).toBe(true);
    expect(server.seen.filter((line) => /^(POST|PUT|DELETE)/.test(line))).toEqual([]);
  });

  test.each([
    ["add", "new", "http://h:9"],
    ["remove", "1"],
  ])("a hung member does not block an interactive change: member %s", async (...words) => {
    await using server = await serve((response, { method, url, headers }) => {
      const members = ["1", "2"].map((id) => ({
        id,
        name: `n${id}`,
        peerURLs: [`http://h:${id}`],
        clientURLs: [`http://${headers.host}`],
      }));
      if (url !== "/health") response.end(JSON.stringify(method === "GET" ? { members } : members[0]));
    });

    const flags = ["--no-sync", "--timeout", "10s", "--total-timeout", "1s", "--endpoints", server.url];
    const { exitCode, stderr } = await run([...flags, "member", ...words], {}, () => Promise.resolve(true));

    expect([exitCode, stderr]).toEqual([0, ""]);
    expect(server.seen.filter((line) => /^(POST|DELETE)/.test(line))).toHaveLength(1);
  });

  test.each([
    [["add", "new", "http://h:9"], 1, /you retry\.\n/],
    [["remove", "1"], 3, /you retry\.\n/],
    [
      ["remove", "1"],
      2,
      /you retry\. A two-member cluster needs both members for quorum\. .*--force-new-cluster/,
    ],
    [["update", "1", "http://h:9"], 1, /you retry\.\n/],
  ])(
    "warns that a timed-out membership change may still apply: %j with %i members",
    async (words, count, advice) => {
      const members = Array.from({ length: count }, (_, n) => ({
        id: String(n + 1),
        name: `n${n + 1}`,
        peerURLs: [`http://h${n}:1`],
        clientURLs: [`http://h${n}:2`],
      }));
      await using server = await serve((response, { method }) => {
        if (method === "GET") response.end(JSON.stringify({ members }));
      });
      let stderr = "";
      const printer = new Printer({
        stdout: { write: () => undefined },
        stderr: { write: (text) => void (stderr += text), isTerminal: () => true },
      });

      const argv = ["--no-sync", "--timeout", "100ms", "--endpoints", server.url, "member", ...words];
      await runProgram(argv, { printer, confirm: () => null, environment: {} });

      expect(stderr).toMatch(/^The change may still be applied\. .*\n/m);
      expect(stderr).toMatch(advice);
      expect(stderr.match(/be applied/g)).toHaveLength(1);
    },
  );

  test.each([
    ["set /a 1", true, true],
    ["rm /a", true, true],
    ["user remove bob", true, true],
    ["auth disable", true, true],
    ["get /a", true, false],
    ["user list", true, false],
    ["set /a 1", false, false],
  ])(
    "%s loses its response (terminal: %s, warns of unknown outcome: %s)",
    async (line, isTerminal, isWarned) => {
      await using server = await serve((response) => void response.destroy());
      let stderr = "";
      const printer = new Printer({
        stdout: { write: () => undefined },
        stderr: { write: (text) => void (stderr += text), isTerminal: () => isTerminal },
      });

      const argv = ["--no-sync", "--endpoints", server.url, ...line.split(" ")];
      await runProgram(argv, { printer, confirm: () => null, environment: {} });

      expect(stderr).toContain("cluster is unavailable");
      expect(stderr.includes("The change may have been applied")).toBe(isWarned);
    },
  );

  test("a repeated member add reprints the settings on a terminal, and fails in a script", async () => {
    const members = [
      { id: "1", name: "n1", peerURLs: ["http://h:1"], clientURLs: ["http://h:2"] },
      { id: "2", name: "", peerURLs: ["http://h:9"], clientURLs: [] },
    ];
    await using server = await serve((response, { method }) => {
      if (method === "POST") response.statusCode = 409;
      response.end(JSON.stringify(method === "POST" ? { message: "peerURL exists" } : { members }));
    });
    let stdout = "";
    const printer = new Printer({
      stdout: { write: (text) => void (stdout += text) },
      stderr: { write: () => undefined, isTerminal: () => true },
    });
    const argv = ["--no-sync", "--endpoints", server.url, "member", "add", "new", "http://h:9"];

    await runProgram(argv, { printer, confirm: () => null, environment: {} });
    expect(stdout).toContain('ETCD_INITIAL_CLUSTER="n1=http://h:1,new=http://h:9"\n');
    expect(server.seen).toEqual(["GET /v2/members"]);
    expect(await run(argv)).toEqual({ exitCode: 1, stdout: "", stderr: "peerURL exists\n" });
  });

  test("member add labels unnamed and same-named members by ID", async () => {
    const others = ["same", "", "b"].map((name, i) => ({
      id: `${i}`,
      name,
      peerURLs: [`http://h:${i}`],
      clientURLs: [],
    }));
    const added = { id: "9", name: "", peerURLs: ["http://h:9"], clientURLs: [] };
    await using server = await serve((response, { method }) => {
      response.end(JSON.stringify(method === "POST" ? added : { members: [...others, added] }));
    });

    const argv = ["--no-sync", "--endpoints", server.url, "member", "add", "same", "http://h:9"];

    expect((await run(argv)).stdout).toContain(
      'ETCD_INITIAL_CLUSTER="0=http://h:0,1=http://h:1,b=http://h:2,same=http://h:9"\n',
    );
  });

  test("member add includes the new member even if the list is stale", async () => {
    const n1 = { id: "1", name: "n1", peerURLs: ["http://h:1"], clientURLs: ["http://h:2"] };
    const added = { id: "9", name: "", peerURLs: ["http://h:9"], clientURLs: [] };
    await using server = await serve((response, { method }) => {
      response.end(JSON.stringify(method === "POST" ? added : { members: [n1] }));
    });

    const argv = ["--no-sync", "--endpoints", server.url, "member", "add", "new", "http://h:9"];

    expect((await run(argv)).stdout).toContain('ETCD_INITIAL_CLUSTER="n1=http://h:1,new=http://h:9"\n');
  });

  test("rejects a remote member if the cluster advertises only localhost", async () => {
    const members = [
      { id: "1", name: "n1", peerURLs: ["http://localhost:2380"], clientURLs: ["http://h:2"] },
    ];
    await using server = await serve((response) => response.end(JSON.stringify({ members })));

    const argv = ["--no-sync", "--endpoints", server.url, "member", "add", "new", "http://h:9"];
    const { exitCode, stderr } = await run(argv);

    expect(exitCode).toBe(1);
    expect(stderr).toMatch(/^Nothing was added: .* First run kvctl member update 1 URL /);
    expect(server.seen).toEqual(["GET /v2/members"]);

    // Run on the new member's host, with the cluster elsewhere.
    const here = ["--no-sync", "--endpoints", server.url, "member", "add", "new", `http://${hostname()}:9`];
    expect((await run(here)).exitCode).toBe(1);

    members[0]?.clientURLs.push(`http://${hostname()}:2`);
    await run(here);
    expect(server.seen).toContain("POST /v2/members");
  });

  test("a member without client URLs or with a failed health check is unhealthy", async () => {
    await using sick = await serve((response) => response.writeHead(503).end('{"health": "false"}\n'));
    const members = [
      { id: "1", name: "", peerURLs: ["http://h:1"], clientURLs: [] },
      { id: "2", name: "n2", peerURLs: ["http://h:3"], clientURLs: [sick.url] },
    ];
    await using server = await serve((response) => response.end(JSON.stringify({ members })));

    const { exitCode, stdout } = await run(["--endpoints", server.url, "cluster-health"]);

    expect(exitCode).toBe(5);
    expect(stdout).toBe(
      "member 1 is unreachable: no available published client urls\n" +
        `member 2 is unhealthy: got unhealthy result from ${sick.url}\n` +
        "cluster is unhealthy\n",
    );
  });

  test("cluster-health reports a failure to list the members", async () => {
    await using server = await serve((response) => response.destroy());

    const { exitCode, stdout, stderr } = await run(["--endpoints", server.url, "cluster-health"]);

    expect(exitCode).toBe(4);
    expect(stdout).toBe("cluster may be unhealthy: failed to list members\n");
    expect(stderr).toContain("error #0:");
  });
});

describe("users and roles", () => {
  test("role get prints key ranges, and role remove rejects a name that only v3 can address", async () => {
    const ranges = ["", "b\xff", "\0"].map((end) => ({
      type: "read",
      key: btoa("a\n"),
      rangeEnd: btoa(end),
    }));
    const role = { role: "r/", permissions: { kv: { read: [], write: [] } }, ranges };
    await using server = await serve((response) => {
      response.end(JSON.stringify({ ...role, roles: [role] }));
    });
    const runRole = (...words: string[]) => run(["--no-sync", "--endpoints", server.url, "role", ...words]);

    expect((await runRole("get", "r")).stdout).toContain(
      "v3 Ranges:\n\tread a\\x0a\n\tread [a\\x0a, b\\xff)\n\tread [a\\x0a, <open ended>)\n",
    );
    expect((await runRole("remove", "r/")).stderr).toContain("only with etcdctl 3");
    expect(server.seen).toEqual(["GET /v2/auth/roles/r?quorum=true", "GET /v2/auth/roles?quorum=true"]);
  });

  test.each([404, 200])("user add checks whether the user exists: %i", async (status) => {
    await using server = await serve((response, request) => {
      if (request.method === "GET") response.statusCode = status;
      const missing = { message: status === 404 ? "auth: User u1 does not exist." : "" };
      response.end(JSON.stringify({ user: "u1", roles: [], ...(status === 404 ? missing : {}) }));
    });

    const { exitCode, stdout, stderr } = await run([
      "--no-sync",
      "--endpoints",
      server.url,
      "user",
      "add",
      "u1:p",
    ]);

    expect({ exitCode, stdout, stderr }).toEqual(
      status === 404
        ? { exitCode: 0, stdout: "User u1 created\n", stderr: "" }
        : { exitCode: 1, stdout: "", stderr: "User u1 already exists\n" },
    );
  });

  test("user add does not overwrite a user that has a nonexistent role", async () => {
    await using server = await serve((response) => {
      response.statusCode = 404;
      response.end('{"message":"auth: Role gone does not exist."}');
    });

    const { exitCode, stderr } = await run(["--no-sync", "--endpoints", server.url, "user", "add", "u1:p"]);

    expect({ exitCode, stderr }).toEqual({ exitCode: 1, stderr: "User u1 already exists\n" });
    expect(server.seen).toEqual(["GET /v2/auth/users/u1?quorum=true"]);
  });

  test.each([
    [["role", "add"], "Please provide a role name"],
    [["role", "grant", "r"], "No path specified; please use `-path`"],
    [["role", "grant", "r", "--path", "a/../b/", "--read"], "Not canonical path; please use `-path=/b/`"],
    [["role", "revoke", "r", "--path", "/a"], "Please specify exactly one of -read, -write or -readwrite"],
    [["role", "list", "x"], "No arguments accepted"],
    [["user", "revoke", "u"], "No roles specified; please use `-roles`"],
    [["user", "passwd"], "Please provide a username"],
    [["user", "remove", "u", "v"], "Please provide a username"],
    [["auth", "disable", "x"], "No arguments accepted"],
  ])("%j: %s", async (argv, message) => {
    expect(await run(argv)).toEqual({ exitCode: 1, stdout: "", stderr: `${message}\n` });
  });

  test.each([
    ["ls", "GET /v2/keys/?quorum=true&recursive=false&sorted=false"],
    ["ls /web/", "GET /v2/keys/web/?quorum=true&recursive=false&sorted=false"],
    ["ls /web", "GET /v2/keys/web?quorum=true&recursive=false&sorted=false"],
    ["watch --recursive /web/", "GET /v2/keys/web/?recursive=true&wait=true"],
    ["rm --recursive --yes /web/", "DELETE /v2/keys/web/?dir=false&recursive=true"],
    ["import --file FILE /web/", "PUT /v2/keys/web/?dir=true"],
    ["import --file FILE /web", "PUT /v2/keys/web?dir=true"],
  ])("%s preserves a trailing slash, which prefix permissions require", async (line, firstRequest) => {
    const directory = mkdtempSync(join(tmpdir(), "kvctl-slash-"));
    const file = join(directory, "keys");
    writeFileSync(file, '{"key":"","dir":true}\n');
    await using server = await serve((response) => response.end(JSON.stringify(KEY)));

    const words = line.split(" ").map((word) => (word === "FILE" ? file : word));
    await run(["--no-sync", "--endpoints", server.url, ...words]);
    rmSync(directory, { recursive: true });

    expect(server.seen[0]).toBe(firstRequest);
  });

  test("role add reports an existing role", async () => {
    await using server = await serve((response) => {
      response.statusCode = 409;
      response.end('{"message":"auth: Role r already exists."}');
    });

    const { exitCode, stderr } = await run(["--no-sync", "--endpoints", server.url, "role", "add", "r"]);

    expect({ exitCode, stderr }).toEqual({ exitCode: 1, stderr: "Role r already exists\n" });
  });
});

test("sends a write to a member that has a leader, whichever member served the sync", async () => {
  const members: unknown[] = [];
  const respondAs =
    (hasLeader: boolean) =>
    (response: ServerResponse, { method, url }: IncomingMessage): void => {
      if (url === "/v2/members") response.end(JSON.stringify({ members }));
      else if (url === "/v2/members/leader?healthy=true") {
        response.writeHead(hasLeader ? 200 : 503).end(JSON.stringify(members[0] ?? {}));
      } else if (method === "PUT" && hasLeader) response.end(JSON.stringify({ ...KEY, action: "set" }));
    };
  await using lost = await serve(respondAs(false));
  await using led = await serve(respondAs(true));
  for (const [id, url] of [lost.url, led.url].entries()) {
    members.push({ id: String(id), name: `m${id}`, peerURLs: ["http://127.0.0.1:1"], clientURLs: [url] });
  }

  for (let time = 0; time < 12; time++) {
    const { exitCode } = await run([
      "--endpoints",
      `${lost.url},${led.url}`,
      "--timeout",
      "3s",
      "set",
      "/a",
      "v",
    ]);
    expect(exitCode).toBe(0);
  }
  expect(lost.seen.filter((request) => request.startsWith("PUT"))).toEqual([]);
});

test("get warns if a server without /kv/ may have replaced bytes", async () => {
  const node = { key: "/a", value: "\ufffd\u0001", createdIndex: 1, modifiedIndex: 1 };
  await using server: Awaited<ReturnType<typeof serve>> = await serve((response) => {
    if (server.seen.at(-1)?.includes("/kv/") === true) response.writeHead(404).end("404 page not found\n");
    else response.end(JSON.stringify({ action: "get", node }));
  });

  expect(await run(["--no-sync", "--endpoints", server.url, "get", "/a"])).toMatchObject({
    exitCode: 0,
    stderr: expect.stringMatching(/^Warning: {2}\/a may contain non-UTF-8 bytes/),
  });
});

test.each([
  [["ls", "-r", "-q", "/a"], /^GET .*quorum=true.*recursive=true/],
  [["get", "-q", "/a"], /^GET .*quorum=true/],
  [["rm", "-r", "/a"], /^DELETE .*recursive=true/],
  [["watch", "-r", "-f", "--count", "1", "/a"], /^GET .*recursive=true/],
])("accepts etcdctl 3's short flags in %j", async (words, request) => {
  await using server = await serve((response) => response.end(JSON.stringify(KEY)));

  const { exitCode } = await run(["--endpoints", server.url, "--no-sync", ...words]);

  expect({ exitCode, seen: server.seen }).toEqual({ exitCode: 0, seen: [expect.stringMatching(request)] });
});
