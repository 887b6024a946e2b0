// Runs commands against an in-process server, and checks their output and the resulting keys.

import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startTestServer } from "@kv/client/testing";
import type { TestServer } from "@kv/client/testing";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { Printer } from "./io/print.ts";
import { runProgram } from "./program.ts";

let server: TestServer;
let directory = "";

beforeEach(async () => {
  server = await startTestServer();
  directory = await mkdtemp(join(tmpdir(), "kvctl-commands-"));
});

afterEach(async () => {
  await server.close();
  await rm(directory, { recursive: true, force: true });
});

interface Run {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs a command line, calling `onText` with each chunk of output. */
async function run(argv: readonly string[], onText: (text: string) => void = () => {}): Promise<Run> {
  let stdout = "";
  let stderr = "";
  const printer = new Printer({
    stdout: { write: (text) => onText(((stdout += text), text)) },
    stderr: { write: (text) => onText(((stderr += text), text)) },
  });
  const words = ["--timeout", "1m", "--total-timeout", "0", "--endpoints", server.url, ...argv];
  const exitCode = await runProgram(words, { printer, confirm: () => null, environment: {} });
  return { exitCode, stdout, stderr };
}

async function file(name: string, content: string): Promise<string> {
  await writeFile(join(directory, name), content);
  return join(directory, name);
}

describe("import --snap", () => {
  const NEVER = "0001-01-01T00:00:00Z";
  const DUMP = JSON.stringify({
    Root: {
      Children: {
        a: { Value: "1 & ключ", ExpireTime: NEVER, Children: null },
        d: {
          Value: "",
          ExpireTime: NEVER,
          Children: { b: { Value: "", ExpireTime: NEVER, Children: null } },
        },
        empty: { Value: "", ExpireTime: "2014-01-01T00:00:00Z", Children: {} },
        _etcd: { Value: "", ExpireTime: NEVER, Children: { m: { Value: "2", ExpireTime: NEVER } } },
      },
    },
  });

  test("imports keys and directories, and counts only the keys", async () => {
    const result = await run(["import", "--snap", await file("s.json", DUMP), "-c=3"]);

    expect(result).toEqual({
      exitCode: 0,
      stdout: "starting to import snapshot s.json with 3 clients\nfinished importing 2 keys\n",
      stderr: "",
    });
    const { node } = await server.client.keys.get("/", { recursive: true, sorted: true });
    expect(node.nodes).toMatchObject([
      { key: "/a", value: "1 & ключ", ttl: null },
      { key: "/d", dir: true, nodes: [{ key: "/d/b", value: "" }] },
      { key: "/empty", dir: true },
    ]);
    expect(node.nodes?.at(-1)?.ttl).toBeGreaterThan(290);
    await expect(server.client.keys.get("/_etcd")).rejects.toMatchObject({ errorCode: 100 });
  });

  test("imports the keys named by each --hidden flag under KEY", async () => {
    const snap = await file("s.json", DUMP);

    const { stdout } = await run([
      "import",
      "/old",
      "--snap",
      snap,
      "--hidden",
      "/nope",
      "--hidden",
      "/_etcd",
    ]);

    expect(stdout).toContain("finished importing 3 keys");
    expect((await server.client.keys.get("/old/_etcd/m")).node.value).toBe("2");
  });

  test("reports a missing file on stdout, as etcdctl does", async () => {
    const missing = join(directory, "nope");

    expect(await run(["import", "--snap", missing])).toEqual({
      exitCode: 1,
      stdout: `cannot read snapshot file ${missing}\n`,
      stderr: "",
    });
  });

  test("rejects an invalid file without writing anything", async () => {
    const snap = await file("s.json", DUMP.replace('"Value":"2"', '"Value":2'));

    const { exitCode, stdout, stderr } = await run(["import", "--snap", snap, "--hidden", "_etcd"]);

    expect({ exitCode, stdout }).toEqual({ exitCode: 1, stdout: "" });
    expect(stderr).toBe("invalid etcd 0.4 snapshot: /_etcd/m has no value\n");
    expect((await server.client.keys.get("/")).node.nodes).toBeNull();
  });

  test("stops at a server error and reports how many keys were written", async () => {
    await server.client.keys.mkdir("/d/b");

    const { exitCode, stdout, stderr } = await run([
      "import",
      "--snap",
      await file("s.json", DUMP),
      "-c",
      "1",
    ]);

    expect(exitCode).toBe(4);
    expect(stdout).not.toContain("finished");
    expect(stderr).toMatch(/^imported 1 of 2 keys\nError: {2}102: Not a file \(\/d\/b\) /);
  });
});

describe("diff --file", () => {
  test("compares a subtree with an export", async () => {
    await server.client.keys.set("/d/a", "1");
    const { stdout } = await run(["export", "/d"]);
    const exported = await file("d.jsonl", stdout);

    const same = await run(["diff", "/d", "--file", exported]);
    await server.client.keys.set("/d/a", "2");
    const different = await run(["diff", "/d", "--file", exported]);

    expect(same).toEqual({ exitCode: 0, stdout: "", stderr: "" });
    expect(different).toEqual({ exitCode: 6, stdout: '- /a "2"\n+ /a "1"\n', stderr: "" });
  });

  test.each(["import", "apply"])("compares the exact bytes that export and %s copy", async (command) => {
    const { keys } = server.client;
    await keys.set("/d/a", Uint8Array.of(0xff));
    await keys.set("/d/caf\udce9", "\ufffd");
    await keys.set("/copy/a", Uint8Array.of(0xfe));
    const { stdout, stderr } = await run(["export", "/d"]);
    expect([stdout, stderr]).toEqual([expect.stringContaining('{"key":"/a","valueBase64":"/w=="}'), ""]);
    const exported = await file("d.jsonl", stdout);
    expect((await run(["diff", "/copy", "--file", exported])).stdout).toContain('+ /a "\\udcff"');

    await run([command, "/copy", "--file", exported]);

    expect(await keys.getMany(["/copy/a", "/copy/caf\udce9"])).toMatchObject([
      { value: "\udcff" },
      { value: "\ufffd" },
    ]);
    expect(await run(["diff", "/d", "/copy"])).toEqual({ exitCode: 0, stdout: "", stderr: "" });
  });

  test.each([
    ["{}", /^Error: {2}line 1: "key" must/],
    [null, /^Error: {2}ENOENT/],
  ])("reports the error for a file that contains %j", async (content, message) => {
    const path = content === null ? join(directory, "nope") : await file("d.jsonl", content);

    const { exitCode, stderr } = await run(["diff", "/", "--file", path]);

    expect(exitCode).toBe(1);
    expect(stderr).toMatch(message);
  });
});

/** Writes more events than the server's history holds. */
async function clearHistory(): Promise<void> {
  for (let round = 0; round < 11; round++) {
    const txn = server.client.txn();
    for (let i = 0; i < 100; i++) txn.set(`/k${i}`, "");
    await txn.commit();
  }
}

describe("watch", () => {
  test("shows the type and TTL of keys and directories in a table", async () => {
    await server.client.keys.set("/d/a", "line\nbreak", { ttl: 100 });
    await server.client.keys.mkdir("/d/e");
    await server.client.keys.delete("/d/a");
    const watch = ["-o", "table", "watch", "--recursive", "--after-index"];

    const runs = await Promise.all([3, 4, 5].map((after) => run([...watch, String(after), "/d"])));
    const lines = runs.map(({ stdout }) => stdout.split("\n"));

    expect(lines.map(([headings]) => headings)).toEqual(
      Array.from({ length: 3 }, () => expect.stringMatching(/^INDEX +ACTION +TYPE {2}TTL +KEY +VALUE$/)),
    );
    expect(lines.map(([, row]) => row?.split(/ {2,}/))).toEqual([
      ["4", "set", "file", "100", "/d/a", "line\\u000abreak"],
      ["5", "create", "dir", "/d/e"],
      ["6", "delete", "file", "/d/a", "line\\u000abreak"],
    ]);
  });

  test("fails like etcdctl if the index was cleared", async () => {
    await clearStreamHistory();

    const { exitCode, stdout, stderr } = await run(["watch", "--after-index", "1", "/large"]);

    expect({ exitCode, stdout }).toEqual({ exitCode: 4, stdout: "" });
    expect(stderr).toMatch(/^Error: {2}401: The event in requested index is outdated and cleared /);
  });

  test("with --resume, starts from an index that has left the v2 history", async () => {
    await clearHistory();

    const result = await run(["watch", "--resume", "--recursive", "--after-index", "3", "/"]);

    expect(result).toEqual({ exitCode: 0, stdout: "[set] /k0\n\n", stderr: "" });
  });

  test("with --resume, reports missed events and continues", async () => {
    await clearStreamHistory();

    const result = await run(["watch", "--resume", "--recursive", "--count", "2", "--after-index", "1", "/"]);

    expect(result).toMatchObject({
      exitCode: 0,
      stderr: expect.stringMatching(
        /^Warning: {2}missed events \d+ to \d+: they are no longer in the server's history\n$/,
      ),
    });
    expect(result.stdout.match(/^\[set\] /gm)).toHaveLength(2);
  });
});

test("the cluster-health table shows the leader, raft index and latency", async () => {
  const { exitCode, stdout } = await run(["-o", "table", "cluster-health"]);

  expect(exitCode).toBe(0);
  expect(stdout).toMatch(
    /^ID +NAME +HEALTH +LEADER +TERM +RAFT INDEX +LATENCY +CLIENT URLS\n[0-9a-f]+ +test +healthy +yes +2 +\d+ +[\d.]+ ms +http:\S+\n$/,
  );
});

test("cluster-health shows an unstarted member as unreachable and succeeds with one healthy member", async () => {
  await server.client.members.add(["http://127.0.0.1:1"]);

  const { exitCode, stdout } = await run(["-o", "table", "cluster-health"]);

  expect(exitCode).toBe(0);
  expect(stdout).toMatch(/\bhealthy +yes .*\d ms/);
  expect(stdout).toMatch(/unreachable +no +- +- +-\n/);
});

/** Returns the stderr output of `role grant` on a terminal. */
async function grantStderr(permission: string, ...paths: string[]): Promise<string> {
  let stderr = "";
  const printer = new Printer({
    stdout: { write: () => undefined },
    stderr: { write: (text) => void (stderr += text), isTerminal: () => true },
  });
  const argv = [
    "--timeout",
    "1m",
    "--endpoints",
    server.url,
    "role",
    "grant",
    "web",
    permission,
    ...paths.flatMap((path) => ["--path", path]),
  ];
  await runProgram(argv, { printer, confirm: () => null, environment: {} });
  return stderr;
}

test("role grant notes on a terminal which half of a directory a path leaves out", async () => {
  await run(["role", "add", "web"]);
  expect(await grantStderr("--read", "/web/")).toBe(
    "This grants access to the key /web/ only. For the keys under it, use --path '/web/*'\n",
  );
  expect(await grantStderr("--read", "/web/*")).toBe(
    "This grants access to the keys under /web only. To list the directory too, use --path /web --read\n",
  );
  expect(await grantStderr("--read", "/app", "/app/*", "/*", "/db*")).toBe("");
  expect(await grantStderr("--read", "/my app/*")).toContain("use --path '/my app' --read");
});

test("role grant suggests no read permission for a write permission, and no wider pattern", async () => {
  await run(["role", "add", "web"]);
  expect(await grantStderr("--write", "/inbox/*")).toBe("");
  expect(await grantStderr("--read", "/team*/*")).toBe("");
});

test("user grant rejects a nonexistent role", async () => {
  await run(["user", "add", "ann:secret"]);

  const rejected = await run(["user", "grant", "ann", "--roles", "root, nosuch"]);

  expect(rejected).toEqual({ exitCode: 1, stdout: "", stderr: "auth: Role nosuch does not exist.\n" });
  expect((await server.client.auth.user("ann")).roles).toEqual([]);
});

test("user grant and revoke accept repeated --roles flags", async () => {
  for (const line of ["user add ann:secret", "role add a", "role add b"]) await run(line.split(" "));

  await run("user grant ann --roles root,a --roles b,a".split(" "));
  expect((await server.client.auth.user("ann")).roles).toEqual(["a", "b", "root"]);
  await run("user revoke ann --roles root --roles b".split(" "));
  expect((await server.client.auth.user("ann")).roles).toEqual(["a"]);
});

test("role grant and revoke accept repeated --path flags and etcdctl 3's --rw", async () => {
  await run(["role", "add", "web"]);

  await run("role grant web --rw --path /a --path /b --path /c --path /a".split(" "));
  await run("role revoke web --write --path /a --path /c".split(" "));

  const { permissions } = await server.client.auth.role("web");
  expect(permissions).toEqual({ read: ["/a", "/b", "/c"], write: ["/b"] });
});

test.each([
  [["gte", "/a"], "unknown command 'gte'", "get", "kvctl"],
  [["member", "lsit"], "unknown command 'lsit'", "list", "kvctl member"],
  [["set", "--tlt", "5", "/a", "b"], "unknown flag '--tlt'", "--ttl", "kvctl set"],
  [["cluster-helth"], "unknown command 'cluster-helth'", "cluster-health", "kvctl"],
])("suggests a correction for %j", async (argv, problem, suggestion, path) => {
  expect(await run(argv)).toEqual({
    exitCode: 1,
    stdout: "",
    stderr: `Error:  ${problem}\n(Did you mean ${suggestion}?)\nSee ${path} --help.\n`,
  });
});

/** Exceeds the stream history with values of `/large`, and then the v2 history. */
async function clearStreamHistory(): Promise<void> {
  const large = "x".repeat(1_000_000);
  for (let i = 0; i < 100; i++) await server.client.txn().set("/large", large).commit();
  await clearHistory();
}
