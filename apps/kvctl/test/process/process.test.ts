// Tests behavior that needs a real process: pipes, terminals, signals and module loading.

import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import type { ServerResponse } from "node:http";
import { connect, createServer as createSocketServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import {
  ENVIRONMENT,
  KVCTL,
  closers,
  hasTerminal,
  onTerminal,
  serve,
  start,
} from "../harness/kvctl-process.ts";

test("prompts for a password on stdout, reads it from a pipe and sends it", async () => {
  const { promise: authorization, resolve } = Promise.withResolvers<string | undefined>();
  const url = await serve((request, response) => {
    resolve(request.headers.authorization);
    response.end('{"action":"get","node":{"key":"/a","value":"v","modifiedIndex":3,"createdIndex":3}}');
  });

  const child = start("--no-sync", "--endpoints", url, "-u", "root", "get", "/a");
  child.stdin?.end("secret:word\n");
  const [code] = await once(child, "close");

  expect(await authorization).toBe(`Basic ${Buffer.from("root:secret:word").toString("base64")}`);
  expect({ code, ...child.text }).toEqual({ code: 0, stdout: "Password: \nv\n", stderr: "" });
});

const NO_SUCH_USER = "auth: User u1 does not exist.";

test.each([
  [["user", "passwd", "u1"], null, "New password: \nPassword updated\n", '{"user":"u1","password":"new:pw"}'],
  [
    ["user", "passwd", "u1"],
    "auth: Role gone does not exist.", // the user still has a role that was removed
    "New password: \nPassword updated\n",
    '{"user":"u1","password":"new:pw"}',
  ],
  [
    ["user", "add", "u1"],
    NO_SUCH_USER,
    "New password: \nUser u1 created\n",
    '{"user":"u1","password":"new:pw"}',
  ],
  [["user", "add", "u1:p:w"], NO_SUCH_USER, "User u1 created\n", '{"user":"u1","password":"p:w"}'],
])("%j sends the given or prompted password (%s)", async (words, missing, stdout, sent) => {
  const { promise: body, resolve } = Promise.withResolvers<string>();
  const url = await serve((request, response) => {
    if (request.method === "PUT") {
      request.setEncoding("utf8").once("data", resolve);
      response.end('{"user":"u1","roles":null}');
      return;
    }
    response.statusCode = missing === null ? 200 : 404;
    response.end(JSON.stringify(missing === null ? { user: "u1" } : { message: missing }));
  });

  const child = start("--no-sync", "--endpoints", url, ...words);
  child.stdin?.end("new:pw\n");
  const [code] = await once(child, "close");

  expect({ code, ...child.text }).toEqual({ code: 0, stdout, stderr: "" });
  expect(await body).toBe(sent);
});

test("fails if an earlier command consumed the new password from shared stdin", async () => {
  const sent: string[] = [];
  const url = await serve((request, response) => {
    const isChange = request.method === "PUT";
    if (isChange) request.setEncoding("utf8").once("data", (body: string) => sent.push(body));
    response.end(isChange ? '{"user":"u","roles":null}' : '{"user":"u"}');
  });
  const passwd = (user: string): string =>
    `'${process.execPath}' '${KVCTL}' --no-sync --endpoints ${url} user passwd ${user}; echo $?`;

  const shell = spawn("sh", ["-c", ["u1", "u2"].map(passwd).join("\n")], { env: ENVIRONMENT });
  closers.push(() => shell.kill("SIGKILL"));
  let text = "";
  shell.stdout.setEncoding("utf8").on("data", (chunk: string) => (text += chunk));
  shell.stdin.end("one\ntwo\n");
  await once(shell, "close");

  expect(sent.map((body): unknown => JSON.parse(body))).toEqual([{ user: "u1", password: "one" }]);
  expect(text.match(/\d$/gm)).toEqual(["0", "1"]);
});

/** A directory whose keys overflow a pipe buffer, and whose values overflow a socket buffer. */
const MANY = Array.from({ length: 5_000 }, (_, i) => ({
  key: `/some/longer/key/${i}`,
  value: "v".repeat(4_000),
  modifiedIndex: 3,
  createdIndex: 3,
}));
const TIMEOUT_FLAGS = ["--no-sync", "--timeout", "1m", "--total-timeout", "0", "--endpoints"];

function serveMany(): Promise<string> {
  return serve((_request, response) => {
    response.end(JSON.stringify({ action: "get", node: { key: "", dir: true, nodes: MANY } }));
  });
}

test("exits quietly if the reader closes stdout", async () => {
  const child = start(...TIMEOUT_FLAGS, await serveMany(), "ls");
  child.stdout?.once("data", () => child.stdout?.destroy());
  const [code] = await once(child, "close");

  expect({ code, stderr: child.text.stderr }).toEqual({ code: 0, stderr: "" });
});

test("diff exits with 6 even if stdout closes early", async () => {
  const child = start(...TIMEOUT_FLAGS, await serveMany(), "diff", "/", "--file", "-");
  child.stdin?.end("\n");
  child.stdout?.once("data", () => child.stdout?.destroy());
  const [code] = await once(child, "close");

  expect({ code, stderr: child.text.stderr }).toEqual({ code: 6, stderr: "" });
});

test("handles SIGINT while stdout is blocked", async () => {
  const value = "v".repeat(1_000_000); // larger than a pipe buffer
  const change = { action: "set", node: { key: "/a", value, modifiedIndex: 3, createdIndex: 3 } };
  const { promise: continues, resolve: onSecond } = Promise.withResolvers<void>();
  const { promise: watchEnds, resolve: onEnd } = Promise.withResolvers<void>();
  let requestCount = 0;
  const url = await serve((request, response) => {
    if (++requestCount === 1) response.end(JSON.stringify(change));
    else {
      onSecond(); // the event has filled the pipe
      request.once("close", onEnd);
    }
  });
  const argv = [KVCTL, ...TIMEOUT_FLAGS, url, "watch", "--forever", "/a"];
  const child = spawn(process.execPath, argv, { stdio: ["ignore", "pipe", "inherit"], env: ENVIRONMENT });
  closers.push(() => child.kill("SIGKILL"));
  await continues;

  child.kill("SIGINT");
  await watchEnds;
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => (output += text));
  const [code] = await once(child, "close");

  expect(code).toBe(0);
  expect(output === `${value}\n`).toBe(true);
});

test("writes all output to a non-blocking socket shared with stdin", async () => {
  const url = await serveMany();
  const listener = createSocketServer({ allowHalfOpen: true, pauseOnConnect: true }).listen(0, "127.0.0.1");
  closers.push(() => listener.close());
  await once(listener, "listening");
  const address = listener.address();
  if (address === null || typeof address === "string") throw new Error("the listener has no port");
  const reader = connect(address.port, "127.0.0.1").setEncoding("utf8");
  const [socket] = await once(listener, "connection");

  const child = spawn(process.execPath, [KVCTL, ...TIMEOUT_FLAGS, url, "diff", "/", "--file", "-"], {
    stdio: [socket, socket, "inherit"],
    env: ENVIRONMENT,
  });
  const closed = once(child, "close");
  socket.destroy(); // the child has its own descriptor
  reader.end("\n");
  let output = "";
  for await (const text of reader) output += text;

  expect(await closed).toEqual([6, null]);
  expect(output.trimEnd().split("\n")).toHaveLength(MANY.length + 1);
});

test("a waiting watch exits with 0 on SIGINT", async () => {
  const { promise: watching, resolve } = Promise.withResolvers<void>();
  const url = await serve(() => resolve());

  const child = start("--no-sync", "--timeout", "1m", "--endpoints", url, "watch", "--forever", "/a");
  await watching;
  child.kill("SIGINT");
  const [code] = await once(child, "close");

  expect({ code, ...child.text }).toEqual({ code: 0, stdout: "", stderr: "" });
});

test.each([
  ["started directly by nohup", 'nohup "$@" & echo $!; wait $!'],
  ["an ancestor was started by nohup", `nohup sh -c '"$@" & echo $!; wait $!' sh "$@"`],
  ["the shell ignores the signal", `trap '' HUP; "$@" & echo $!; wait $!`],
])("a watch survives SIGHUP if %s", async (_, script) => {
  const { promise: watching, resolve } = Promise.withResolvers<ServerResponse>();
  const url = await serve((_request, response) => resolve(response));
  const words = [process.execPath, KVCTL, ...TIMEOUT_FLAGS, url, "watch", "/a"];
  const shell = spawn("bash", ["-c", script, "bash", ...words], {
    stdio: ["ignore", "pipe", "ignore"],
    env: ENVIRONMENT,
  });
  let output = "";
  shell.stdout.setEncoding("utf8").on("data", (text: string) => (output += text));
  const pid = Number(String((await once(shell.stdout, "data"))[0]));
  const response = await watching;

  process.kill(pid, "SIGHUP");
  response.end('{"action":"set","node":{"key":"/a","value":"v","modifiedIndex":3,"createdIndex":3}}');
  const [code] = await once(shell, "close");

  expect({ code, output }).toEqual({ code: 0, output: `${pid}\nv\n` });
});

test("exec-watch waits for its child processes after SIGINT", async () => {
  const directory = mkdtempSync(join(tmpdir(), "kvctl-exec-"));
  closers.push(() => rmSync(directory, { recursive: true, force: true }));
  const mark = join(directory, "mark");
  const { promise: second, resolve } = Promise.withResolvers<void>();
  let requestCount = 0;
  const url = await serve((_request, response) => {
    if (++requestCount === 1)
      response.end('{"action":"set","node":{"key":"/a","value":"v","modifiedIndex":3,"createdIndex":3}}');
    else resolve();
  });
  // The script ignores SIGINT, reports that it has started, and sleeps.
  const script = `trap '' INT; echo runs; sleep 1; echo > '${mark}'`;
  const child = start(...TIMEOUT_FLAGS, url, "exec-watch", "/a", "--", "sh", "-c", script);
  await Promise.all([second, once(child.stdout ?? child, "data")]);

  child.kill("SIGINT");
  const [code] = await once(child, "exit");

  expect({ code, isDone: existsSync(mark) }).toEqual({ code: 0, isDone: true });
});

test("exec-watch starts a run only after the previous one has exited", async () => {
  let index = 0;
  const url = await serve((_request, response) => {
    const node = { key: "/a", value: String(++index), modifiedIndex: index, createdIndex: index };
    if (index <= 2) response.end(JSON.stringify({ action: "set", node }));
  });
  const script = 'test "$ETCD_WATCH_VALUE" = 2 || sleep 0.3; echo "$ETCD_WATCH_VALUE"';
  const child = start(...TIMEOUT_FLAGS, url, "exec-watch", "/a", "--", "sh", "-c", script);
  let output = "";
  child.stdout?.on("data", (chunk) => (output += String(chunk)));

  await expect.poll(() => output, { timeout: 20_000 }).toHaveLength(4);

  expect(output).toBe("1\n2\n");
});

test("exec-watch exits after losing its server, even while a child is running", async () => {
  const directory = mkdtempSync(join(tmpdir(), "kvctl-exec-"));
  closers.push(() => rmSync(directory, { recursive: true, force: true })); // also stops the child
  let requestCount = 0;
  const url = await serve((_request, response) => {
    if (++requestCount === 1)
      response.end('{"action":"set","node":{"key":"/a","value":"v","modifiedIndex":3,"createdIndex":3}}');
    else response.destroy();
  });
  const script = `while [ -d '${directory}' ]; do sleep 0.1; done`;
  const child = start(...TIMEOUT_FLAGS, url, "exec-watch", "/a", "--", "sh", "-c", script);
  const [code] = await once(child, "exit");

  expect(code).toBe(4);
});

test("exec-watch passes the event to the program and keeps watching", async () => {
  const { promise: second, resolve } = Promise.withResolvers<void>();
  let requestCount = 0;
  const url = await serve((_request, response) => {
    if (++requestCount === 1)
      response.end('{"action":"set","node":{"key":"/a","value":"v 1","modifiedIndex":3,"createdIndex":3}}');
    else resolve();
  });

  const script =
    'console.log(Object.entries(process.env).filter(([n]) => n.startsWith("ETCD_WATCH_")).map(String).sort().join(";"))';
  const child = start(
    "--no-sync",
    "--timeout",
    "1m",
    "--endpoints",
    url,
    "exec-watch",
    "/a",
    "--",
    process.execPath,
    "-e",
    script,
  );
  await Promise.all([second, once(child.stdout ?? child, "data")]);
  child.kill("SIGINT");
  const [code] = await once(child, "close");

  expect(code).toBe(0);
  expect(child.text.stdout).toBe(
    "ETCD_WATCH_ACTION,set;ETCD_WATCH_KEY,/a;ETCD_WATCH_MODIFIED_INDEX,3;ETCD_WATCH_VALUE,v 1\n",
  );
});

describe.runIf(hasTerminal())("on a terminal", () => {
  const at = { modifiedIndex: 3, createdIndex: 3 };
  const tree = { key: "/d", dir: true, nodes: [{ key: "/d/a", value: "v", ...at }], ...at };

  test.each([
    ["auth init", "Repeat the password: ", "the passwords do not match"],
    ["-u root rm --recursive /d", "[y/N]", "[y/N]"],
  ])("%s waits at a prompt that follows a password prompt", async (line, prompt, message) => {
    const url = await serve((_request, response) =>
      response.end(JSON.stringify({ action: "get", node: tree })),
    );
    const argv = ["--no-sync", "--timeout=1m", "--total-timeout=0", "--endpoints", url, ...line.split(" ")];

    const result = await onTerminal(argv, {
      prompt: "assword: ",
      input: "pw\r",
      second: { prompt, input: "n\r" },
    });

    expect(result).toEqual({ code: 1, screen: expect.stringContaining(message) });
  });

  test.each([
    ["y\r", 0, ["GET", "GET", "DELETE"]],
    ["n\r", 1, ["GET"]],
    ["\r", 1, ["GET"]],
    ["\u0003", 1, ["GET"]],
    ["\u0004", 1, ["GET"]],
  ])("rm --recursive prompts, and the input %j exits with %i", async (input, code, methods) => {
    const seen: (string | undefined)[] = [];
    const url = await serve(({ method }, response) => {
      seen.push(method);
      response.end(JSON.stringify({ action: method === "GET" ? "get" : "delete", node: tree }));
    });

    const argv = [
      "--no-sync",
      "--timeout",
      "1m",
      "--total-timeout",
      "0",
      "--endpoints",
      url,
      "rm",
      "--recursive",
      "/d",
    ];
    const result = await onTerminal(argv, { prompt: "[y/N] ", input });

    expect(result.code).toBe(code);
    expect(result.screen).toContain("Remove /d with 1 key in it? [y/N] ");
    expect(seen).toEqual(methods);
  });

  test.each([
    ["colors", {}, true],
    ["no colors with NO_COLOR", { NO_COLOR: "1" }, false],
    ["no colors with NO_COLOR, whatever else is set", { NO_COLOR: "1", FORCE_COLOR: "1" }, false],
    ["no colors on a dumb terminal", { TERM: "dumb" }, false],
  ])("diff prints %s", async (_what, env, isColored) => {
    const url = await serve(({ url: path }, response) => {
      const key = path?.includes("/other") === true ? "/other" : "/d";
      response.end(JSON.stringify({ action: "get", node: { key, value: key, ...at } }));
    });

    const argv = [
      "--no-sync",
      "--timeout",
      "1m",
      "--total-timeout",
      "0",
      "--endpoints",
      url,
      "diff",
      "/d",
      "/other",
    ];
    const { code, screen } = await onTerminal(argv, { env });

    expect(code).toBe(6);
    expect(screen.includes("\u001b[31m-")).toBe(isColored);
    expect(screen.includes("\u001b")).toBe(isColored);
    expect(screen).toContain('"/other"');
  });
});

/** Mocks the endpoints that `cluster-health --watch` queries, for a single member. */
function serveMember(health: boolean): Promise<string> {
  return serve(({ url, headers }, response) => {
    response.setHeader("X-Etcd-Index", 7).setHeader("X-Raft-Index", 12).setHeader("X-Raft-Term", 3);
    const member = { id: "a1", name: "one", peerURLs: [], clientURLs: [`http://${headers.host}`] };
    const self = { name: "one", id: "a1", state: "StateLeader", startTime: "", leaderInfo: { leader: "a1" } };
    const replies: Readonly<Record<string, object>> = {
      "/v2/members": { members: [member] },
      "/health": { health: String(health) },
      "/v2/stats/self": {
        ...self,
        leaderInfo: { leader: "a1", uptime: "", startTime: "" },
        recvAppendRequestCnt: 0,
        sendAppendRequestCnt: 0,
      },
    };
    response.end(JSON.stringify(replies[url ?? ""] ?? {}));
  });
}

describe.each([
  [true, 0, "1 of 1 members healthy, leader one"],
  [false, 5, "0 of 1 members healthy, no leader"],
])("cluster-health --watch with member health %s", (health, status, summary) => {
  const ROW = health
    ? /a1 +one +healthy +yes +3 +12 +[\d.]+ ms +http:/
    : /a1 +one +unhealthy +no +3 +12 +[\d.]+ ms +http:/;

  test(`prints plain lines to a pipe and exits with ${status} on SIGINT`, async () => {
    const child = start(
      "--endpoints",
      await serveMember(health),
      "cluster-health",
      "--watch",
      "--interval",
      "10ms",
    );
    while (child.text.stdout.split(summary).length < 4) await once(child.stdout ?? child, "data");
    child.kill("SIGINT");
    const [code] = await once(child, "close");

    expect({ code, stderr: child.text.stderr }).toEqual({ code: status, stderr: "" });
    expect(child.text.stdout).toMatch(ROW);
    expect(child.text.stdout).not.toContain("\u001b");
  });

  test.runIf(hasTerminal())(`redraws on a terminal and exits with ${status} on Ctrl-C`, async () => {
    const argv = [
      "--endpoints",
      await serveMember(health),
      "cluster-health",
      "--watch",
      "--interval",
      "10ms",
    ];

    // Interrupt when the second frame starts.
    const { code, screen } = await onTerminal(argv, { prompt: "\u001b[J\u001b[H", input: "\u0003" });

    expect(code).toBe(status);
    expect(screen).toContain(`${summary}\u001b[K`);
    expect(screen).toMatch(ROW);
    expect(screen).toContain(health ? "\u001b[32ma1" : "\u001b[31ma1");
  });
});

test("cluster-health --forever continues during an outage", async () => {
  let isAway = false;
  const url = await serve((request, response) => {
    if (isAway) {
      response.destroy();
      return;
    }
    isAway = request.url === "/health";
    const members = [{ id: "a1", name: "one", peerURLs: [], clientURLs: [`http://${request.headers.host}`] }];
    response.end(JSON.stringify(isAway ? { health: "true" } : { members }));
  });
  const child = start(...TIMEOUT_FLAGS, url, "cluster-health", "--forever", "--interval", "10ms");
  while (!child.text.stdout.includes("cluster is unhealthy")) await once(child.stdout ?? child, "data");
  child.kill("SIGINT");
  const [code] = await once(child, "close");

  expect({ code, stderr: child.text.stderr }).toEqual({ code: 0, stderr: "" });
  expect(child.text.stdout).toMatch(
    /^member a1 is healthy: .*\ncluster is healthy\n\nnext check after 0.01 second/,
  );
});

describe.runIf(hasTerminal())("on a terminal", () => {
  const timeoutFlags = ["--no-sync", "--timeout", "1m", "--total-timeout", "0", "--endpoints"];
  const reply = JSON.stringify({
    action: "set",
    node: { key: "/a", value: "", modifiedIndex: 3, createdIndex: 3 },
  });

  test("import shows a progress line and erases it at the end", async () => {
    const directory = mkdtempSync(join(tmpdir(), "kvctl-terminal-"));
    closers.push(() => rmSync(directory, { recursive: true, force: true }));
    const file = { Value: "1", ExpireTime: "0001-01-01T00:00:00Z", Children: null };
    const snap = join(directory, "s.json");
    writeFileSync(snap, JSON.stringify({ Root: { Children: { a: file, b: file } } }));
    const url = await serve((_request, response) => response.end(reply));

    const { code, screen } = await onTerminal([...timeoutFlags, url, "import", "--snap", snap], {});

    expect(code).toBe(0);
    expect(screen).toMatch(/\r1 of 2 \.\.\.[^]*\r {10}\r/);
    expect(screen.split("\r\n").slice(-2)).toEqual([
      expect.stringContaining("finished importing 2 keys"),
      "",
    ]);
  });

  test("prompts for a password without echo", async () => {
    const { promise: authorization, resolve } = Promise.withResolvers<string | undefined>();
    const url = await serve(({ headers }, response) => {
      resolve(headers.authorization);
      response.end(reply);
    });

    const argv = [...timeoutFlags, url, "-u", "root", "get", "/a"];
    const { code, screen } = await onTerminal(argv, { prompt: "Password: ", input: "secret\r" });

    expect(code).toBe(0);
    expect(await authorization).toBe(`Basic ${Buffer.from("root:secret").toString("base64")}`);
    expect(screen).toBe("Password: \r\n\r\n");
  });

  test("NO_COLOR disables colors but not redrawing", async () => {
    const argv = ["--endpoints", await serveMember(true), "cluster-health", "--watch", "--interval", "10ms"];
    const env = { NO_COLOR: "1" };

    const { screen } = await onTerminal(argv, { prompt: "\u001b[J\u001b[H", input: "\u0003", env });

    expect(screen.replaceAll("\u001b", "ESC")).not.toMatch(/ESC\[3\d/);
  });
});

/** Runs kvctl and returns its exit code and the files and builtin modules that it loaded. */
async function loadedBy(...argv: readonly string[]): Promise<{
  readonly code: unknown;
  readonly files: readonly string[];
  readonly builtins: readonly string[];
}> {
  const child = spawn(process.execPath, ["--import", traceLoads, KVCTL, ...argv], {
    stdio: ["ignore", "ignore", "pipe"],
    env: ENVIRONMENT,
  });
  let output = "";
  child.stderr.setEncoding("utf8").on("data", (chunk: string) => (output += chunk));
  const [code] = await once(child, "close");
  const named = (pattern: RegExp): string[] => [...output.matchAll(pattern)].map(([, name = ""]) => name);
  return { code, files: named(/^file .*\/(.*)$/gm), builtins: named(/^builtin NativeModule (.*)$/gm) };
}

// A preload hook that logs loaded files and builtin modules to stderr.
const traceLoads = `data:text/javascript,${encodeURIComponent(`
  import { registerHooks } from "node:module";
  import { writeSync } from "node:fs";
  registerHooks({ load: (url, c, next) => { if (url.startsWith("file:")) writeSync(2, "file " + url + "\\n"); return next(url, c); } });
  process.on("exit", () => writeSync(2, process.moduleLoadList.map((name) => "builtin " + name + "\\n").join("")));
`)}`;

describe("modules loaded at startup", () => {
  // Each file costs 1 to 2 ms, and these builtins together cost more than the rest of kvctl.
  test.each([
    ["help", 0],
    ["--version", 0],
    ["nope", 1],
  ])("%s loads two files and no socket or terminal modules", async (word, status) => {
    const { code, files, builtins } = await loadedBy(word);

    expect(code).toBe(status);
    expect(files).toEqual(["main.js", "run.js"]);
    expect(builtins).toContain("fs");
    for (const heavy of ["http", "net", "tty", "timers/promises"]) expect(builtins).not.toContain(heavy);
  });

  const OWN_CHUNKS = { lock: "holders.js", pull: "pull.js", dns: "dns.js" };

  test.each(Object.entries(OWN_CHUNKS))("%s loads no chunk of an unrelated command", async (command, own) => {
    const { files } = await loadedBy(command);

    const chunks = [...Object.values(OWN_CHUNKS), "offline.js", "apply.js", "cluster.js"];
    expect(files.filter((file) => chunks.includes(file))).toEqual([own]);
  });

  test("a server command loads one more file, but not undici", async () => {
    const url = await serve((_request, response) => {
      response.end('{"action":"get","node":{"key":"/a","value":"v","modifiedIndex":3,"createdIndex":3}}');
    });

    const { code, files, builtins } = await loadedBy("--no-sync", "--endpoints", url, "get", "/a");

    expect(code).toBe(0);
    expect(files).toEqual(["main.js", "run.js", "session.js"]);
    expect(builtins).toContain("http");
    for (const heavy of ["tls", "internal/deps/undici/undici", "dns/promises"])
      expect(builtins).not.toContain(heavy);
  });
});

function help(home: string): {
  readonly status: number | null;
  readonly stdout: string;
  readonly stderr: string;
} {
  const env = { PATH: process.env["PATH"], HOME: home };
  const { status, stdout, stderr } = spawnSync(process.execPath, [KVCTL, "help"], {
    env,
    encoding: "utf8",
  });
  return { status, stdout, stderr };
}

describe("the compile cache", () => {
  test("is stored in the user's cache directory and does not change the output", () => {
    const home = mkdtempSync(join(tmpdir(), "kvctl-home-"));
    closers.push(() => rmSync(home, { recursive: true }));

    const first = help(home);
    const second = help(home);

    expect(first).toMatchObject({ status: 0, stderr: "" });
    expect(second).toEqual(first);
    const [version, ...others] = readdirSync(join(home, ".cache", "kvctl"));
    expect(others).toEqual([]);
    // Only run.js is cached, because main.js is compiled before it enables the cache.
    expect(readdirSync(join(home, ".cache", "kvctl", version ?? ""))).toHaveLength(1);
  });

  test("is ignored if it is corrupt or unwritable", () => {
    const home = mkdtempSync(join(tmpdir(), "kvctl-home-"));
    closers.push(() => rmSync(home, { recursive: true }));
    const first = help(home);
    const cache = join(home, ".cache", "kvctl");
    for (const file of readdirSync(cache, { recursive: true, withFileTypes: true })) {
      if (file.isFile()) writeFileSync(join(file.parentPath, file.name), "damaged");
    }
    expect(help(home)).toEqual(first);

    rmSync(join(home, ".cache"), { recursive: true });
    writeFileSync(join(home, ".cache"), "a file where a directory should be");
    expect(help(home)).toEqual(first);
  });
});
