// What comes from people's files, terminals and other programs, and must not end kvctl in the wrong way.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, openSync, closeSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { ENVIRONMENT, KVCTL, closers, hasTerminal, onTerminal, serve, start } from "./kvctl-process.ts";

/** A lone member of etcd 2.3.8 with a bit turned in its log. */
const DAMAGED = join(import.meta.dirname, "../../../conformance/fixtures/disk/v238-crc-flip/data.tar.gz");
const PATIENCE = ["--no-sync", "--timeout", "1m", "--total-timeout", "0", "--endpoints"];

/** An answer that shows `value` at `/a`. */
function answer(value: string): string {
  const node = { key: "/a", value, modifiedIndex: 3, createdIndex: 3 };
  return JSON.stringify({ action: "set", node });
}

/** A server that keeps what it is sent: `user:password value`. */
async function listen(): Promise<{ readonly url: string; readonly seen: string[] }> {
  const seen: string[] = [];
  const url = await serve((request, response) => {
    let body = "";
    request.setEncoding("utf8").on("data", (text: string) => (body += text));
    request.on("end", () => {
      const [, encoded = ""] = (request.headers.authorization ?? "").split(" ");
      seen.push(`${Buffer.from(encoded, "base64").toString()} ${body}`.trim());
      response.end(answer("v"));
    });
  });
  return { url, seen };
}

/** Runs kvctl with a file as standard input. */
async function runOn(path: string, argv: readonly string[]): Promise<{ code: unknown; stderr: string }> {
  const input = openSync(path, "r");
  const child = spawn(process.execPath, [KVCTL, ...argv], {
    stdio: [input, "ignore", "pipe"],
    env: ENVIRONMENT,
  });
  closeSync(input);
  let stderr = "";
  child.stderr?.setEncoding("utf8").on("data", (text: string) => (stderr += text));
  const [code] = await once(child, "close");
  return { code, stderr };
}

describe("a password that is asked for", () => {
  test.each([
    ["a file", Buffer.from("secret\n"), "root:secret"],
    ["a file without a newline", Buffer.from("secret"), "root:secret"],
    ["a file of Windows", Buffer.from("secret\r\n"), "root:secret"],
    ["a file in UTF-16", Buffer.from("\ufeffsecret\r\n", "utf16le"), "root:secret"],
    ["an empty file, which is a wrong password", Buffer.alloc(0), "root:"],
  ])("may come from %s", async (_name, bytes, credentials) => {
    const directory = mkdtempSync(join(tmpdir(), "kvctl-edges-"));
    closers.push(() => rmSync(directory, { recursive: true }));
    const file = join(directory, "password");
    writeFileSync(file, bytes);
    const { url, seen } = await listen();

    const ended = await runOn(file, [...PATIENCE, url, "-u", "root", "get", "/a"]);

    expect(ended).toEqual({ code: 0, stderr: "" });
    expect(seen).toEqual([credentials]);
  });

  test("is read before the value that stands behind it", async () => {
    const { url, seen } = await listen();

    const child = start(...PATIENCE, url, "-u", "root", "set", "/a");
    child.stdin?.end("secret\nv 1\n");
    const [code] = await once(child, "close");

    expect(code).toBe(0);
    expect(seen).toEqual(["root:secret value=v+1%0A"]);
  });
});

test("a log is cut although nobody reads to its end what is lost, as with | head", async () => {
  const directory = mkdtempSync(join(tmpdir(), "kvctl-edges-"));
  closers.push(() => rmSync(directory, { recursive: true }));
  execFileSync("tar", ["xzf", DAMAGED, "-C", directory]);
  const data = join(directory, "data");
  const before = start("-o", "json", "data", "inspect", data);
  await once(before, "close");
  const { at } = JSON.parse(before.text.stdout).directories[0].problems[0];

  const child = start("data", "cut", data, "--at", `${at.segment}:${at.offset}`);
  child.stdout?.destroy();
  const [code] = await once(child, "close");
  const after = start("data", "inspect", data);
  await once(after, "close");

  expect([code, child.text.stderr]).toEqual([0, ""]);
  expect(after.text.stdout).toMatch(/verdict +good\n$/);
});

test("the first key of an import is not taken for the password that is missing", async () => {
  const { url, seen } = await listen();
  const lines = '{"key":"","value":"v"}\n';

  const child = start(...PATIENCE, url, "-u", "root", "import", "/a");
  child.stdin?.end(lines);
  const [code] = await once(child, "close");
  const behindPassword = start(...PATIENCE, url, "-u", "root", "import", "/a");
  behindPassword.stdin?.end(`secret\n${lines}`);
  await once(behindPassword, "close");

  expect([code, child.text.stderr]).toEqual([1, expect.stringContaining("--password-file")]);
  expect(seen).toEqual(["root:secret value=v"]);
});

test("an export has nothing but keys in it, also where a password was asked for", async () => {
  const { url } = await listen();

  const child = start(...PATIENCE, url, "-u", "root", "export", "/a");
  child.stdin?.end("secret\n");
  await once(child, "close");

  expect(child.text).toEqual({ stdout: '{"key":"","value":"v"}\n', stderr: "Password: " });
});

test("names and values of a script in Latin-1 are written as they stand there", async () => {
  let path = "";
  let body = "";
  const url = await serve((request, response) => {
    path = request.url ?? "";
    request.setEncoding("utf8").on("data", (text: string) => (body += text));
    request.on("end", () => response.end(answer("v")));
  });
  const words = [process.execPath, KVCTL, ...PATIENCE, url, "set"].map((word) => `'${word}'`).join(" ");

  // Node itself can hand on nothing but UTF-8.
  const script = `exec ${words} "$(printf '/caf\\351')" "$(printf 'M\\374ller \\303\\274')"`;
  const child = spawn("sh", ["-c", script], { stdio: "ignore", env: ENVIRONMENT });
  const [code] = await once(child, "close");

  expect([code, path, body]).toEqual([0, "/v2/keys/caf%E9", "value=M%FCller+%C3%BC"]);
});

describe.runIf(hasTerminal())("on a terminal", () => {
  test("who leads the output into a file sees the question, and the file has the value alone", async () => {
    const directory = mkdtempSync(join(tmpdir(), "kvctl-edges-"));
    closers.push(() => rmSync(directory, { recursive: true }));
    const into = join(directory, "value");
    const { url, seen } = await listen();

    const typed = { prompt: "Password: ", input: "secret\r", into };
    const { screen } = await onTerminal([...PATIENCE, url, "-u", "root", "get", "/a"], typed);

    expect(seen).toEqual(["root:secret"]);
    expect([screen, readFileSync(into, "utf8")]).toEqual(["Password: \r\n", "v\n"]);
  });

  test.each([
    ["Ctrl-C", "\u0003", 130],
    ["Ctrl-D", "\u0004", 1],
  ])("%s instead of a password sends nothing", async (_name, input, expected) => {
    const { url, seen } = await listen();

    const { code } = await onTerminal([...PATIENCE, url, "-u", "root", "get", "/a"], {
      prompt: "Password: ",
      input,
    });

    expect([code, seen]).toEqual([expected, []]);
  });

  test("what a value holds tells the terminal nothing", async () => {
    const url = await serve((_request, response) => response.end(answer("\u001b[2J\u009bred\tö\nend")));

    const { screen } = await onTerminal([...PATIENCE, url, "get", "/a"], {});

    expect(screen).toBe("\\u001b[2J\\u009bred\tö\r\nend\r\n");
  });
});

test("in a pipe a value is as it is", async () => {
  const value = "\u001b[2J\u009bred\r";
  const url = await serve((_request, response) => response.end(answer(value)));

  const child = start(...PATIENCE, url, "get", "/a");
  await once(child, "close");

  expect(child.text.stdout).toBe(`${value}\n`);
});

test("export warns of a name that the server could not print, because it leads to another key", async () => {
  const child = { key: "/caf\ufffd", value: "v", modifiedIndex: 3, createdIndex: 3 };
  const node = { dir: true, nodes: [child] };
  const url = await serve((_request, response) => response.end(JSON.stringify({ action: "get", node })));

  const started = start(...PATIENCE, url, "export");
  await once(started, "close");

  expect(started.text.stderr).toBe("Warning:  /caf\ufffd: may hold bytes that the server cannot print\n");
});

test("a watch waits longer than --timeout when a proxy holds back the head of the answer", async () => {
  const url = await serve((_request, response) => void setTimeout(() => response.end(answer("v")), 300));

  const child = start("--no-sync", "--timeout", "20ms", "--endpoints", url, "watch", "/a");
  const [code] = await once(child, "close");

  expect([code, child.text.stdout, child.text.stderr]).toEqual([0, "v\n", ""]);
});

test("a watch does not wait for a host that is off", async () => {
  const program = `const server = require("node:net").createServer();
    server.listen({ port: 0, host: "127.0.0.1", backlog: 1 }, () => console.log(server.address().port));`;
  const frozen = spawn(process.execPath, ["-e", program], { stdio: ["ignore", "pipe", "inherit"] });
  closers.push(() => frozen.kill("SIGKILL"));
  const port = Number(String(await once(frozen.stdout, "data")));
  frozen.kill("SIGSTOP");
  // With its queue full nobody gets an answer any more.
  const queue = [connect(port, "127.0.0.1"), connect(port, "127.0.0.1")];
  closers.push(() => void queue.map((socket) => socket.on("error", () => undefined).destroy()));
  await Promise.all(queue.map((socket) => once(socket, "connect")));

  const child = start(
    "--no-sync",
    "--timeout",
    "20ms",
    "--endpoints",
    `http://127.0.0.1:${port}`,
    "watch",
    "/a",
  );
  const [code] = await once(child, "close");

  expect(code).not.toBe(0);
  expect(child.text.stderr).toContain(`connect ETIMEDOUT 127.0.0.1:${port}`);
});

test("exec-watch runs its program also for what no variable can hold", async () => {
  const values = ["a\0b", "x".repeat(200_000), "last"];
  const url = await serve((_request, response) => {
    const value = values.shift();
    if (value !== undefined) response.end(answer(value)); // else it waits
  });

  const child = start(
    ...PATIENCE,
    url,
    "exec-watch",
    "/a",
    "--",
    "sh",
    "-c",
    'echo "${ETCD_WATCH_VALUE-unset}"',
  );
  while (child.text.stdout.split("\n").length < 4) await once(child.stdout ?? child, "data");
  child.kill("SIGINT");
  const [code] = await once(child, "close");

  expect(code).toBe(0);
  expect(child.text.stdout.trim().split("\n").toSorted()).toEqual(["last", "unset", "unset"]);
  expect(child.text.stderr).toMatch(
    /ETCD_WATCH_VALUE is not set .* NUL\n.*ETCD_WATCH_VALUE is not set .* too long/,
  );
});
