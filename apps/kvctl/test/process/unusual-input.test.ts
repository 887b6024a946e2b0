// Tests unusual input from files, terminals and other programs.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, openSync, closeSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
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

/** An etcd 2.3.8 single-member directory with a flipped bit in its WAL. */
const CORRUPT_ARCHIVE = join(
  import.meta.dirname,
  "../../../../conformance/fixtures/disk/v238-crc-flip/data.tar.gz",
);
const TIMEOUT_FLAGS = ["--no-sync", "--timeout", "1m", "--total-timeout", "0", "--endpoints"];

/** Builds a response with `value` at `/a`. */
function reply(value: string): string {
  const node = { key: "/a", value, modifiedIndex: 3, createdIndex: 3 };
  return JSON.stringify({ action: "set", node });
}

/** Starts a server that lacks the /kv/ routes, as etcd does. */
const serveV2: typeof serve = (handle) =>
  serve((request, response) => {
    if (request.url?.startsWith("/kv/") === true) response.writeHead(404).end("404 page not found\n");
    else handle(request, response);
  });

/** Starts a server that records each request as `user:password body`. */
async function listen(): Promise<{ readonly url: string; readonly seen: string[] }> {
  const seen: string[] = [];
  const url = await serveV2((request, response) => {
    let body = "";
    request.setEncoding("utf8").on("data", (text: string) => (body += text));
    request.on("end", () => {
      const [, encoded = ""] = (request.headers.authorization ?? "").split(" ");
      seen.push(`${Buffer.from(encoded, "base64").toString()} ${body}`.trim());
      response.end(reply("v"));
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

describe("a prompted password", () => {
  test.each([
    ["a file", Buffer.from("secret\n"), "root:secret"],
    ["a file without a newline", Buffer.from("secret"), "root:secret"],
    ["a file with CRLF", Buffer.from("secret\r\n"), "root:secret"],
    ["a file with a byte-order mark", Buffer.from("\ufeffsecret\r\n"), "root:secret"],
    ["an empty file, which is a wrong password", Buffer.alloc(0), "root:"],
  ])("can come from %s", async (_name, bytes, credentials) => {
    const directory = mkdtempSync(join(tmpdir(), "kvctl-edges-"));
    closers.push(() => rmSync(directory, { recursive: true }));
    const file = join(directory, "password");
    writeFileSync(file, bytes);
    const { url, seen } = await listen();

    const ended = await runOn(file, [...TIMEOUT_FLAGS, url, "-u", "root", "get", "/a"]);

    expect(ended).toEqual({ code: 0, stderr: "" });
    expect(seen).toEqual([credentials]);
  });

  test("is read before the value that follows it", async () => {
    const { url, seen } = await listen();

    const child = start(...TIMEOUT_FLAGS, url, "-u", "root", "set", "/a");
    child.stdin?.end("secret\nv 1\n");
    const [code] = await once(child, "close");

    expect(code).toBe(0);
    expect(seen).toEqual(["root:secret value=v+1%0A"]);
  });
});

test("data cut completes even if stdout is closed", async () => {
  const directory = mkdtempSync(join(tmpdir(), "kvctl-edges-"));
  closers.push(() => rmSync(directory, { recursive: true }));
  execFileSync("tar", ["xzf", CORRUPT_ARCHIVE, "-C", directory]);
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

test("does not mistake the first line of an import for a missing password", async () => {
  const { url, seen } = await listen();
  const lines = '{"key":"","value":"v"}\n';

  const child = start(...TIMEOUT_FLAGS, url, "-u", "root", "import", "/a");
  child.stdin?.end(lines);
  const [code] = await once(child, "close");
  const afterPassword = start(...TIMEOUT_FLAGS, url, "-u", "root", "import", "/a");
  afterPassword.stdin?.end(`secret\n${lines}`);
  await once(afterPassword, "close");

  expect([code, child.text.stderr]).toEqual([1, expect.stringContaining("--password-file")]);
  expect(seen).toEqual(["root:secret value=v"]);
});

test("export keeps the password prompt off stdout", async () => {
  const { url } = await listen();

  const child = start(...TIMEOUT_FLAGS, url, "-u", "root", "export", "/a");
  child.stdin?.end("secret\n");
  await once(child, "close");

  expect(child.text).toEqual({ stdout: '{"key":"","value":"v"}\n', stderr: "Password: \n" });
});

test("sends Latin-1 arguments byte for byte", async () => {
  let path = "";
  let body = "";
  const url = await serve((request, response) => {
    path = request.url ?? "";
    request.setEncoding("utf8").on("data", (text: string) => (body += text));
    request.on("end", () => response.end(reply("v")));
  });
  const words = [process.execPath, KVCTL, ...TIMEOUT_FLAGS, url, "set"].map((word) => `'${word}'`).join(" ");

  // Use a shell, because Node.js can pass only UTF-8 arguments.
  const script = `exec ${words} "$(printf '/caf\\351')" "$(printf 'M\\374ller \\303\\274')"`;
  const child = spawn("sh", ["-c", script], { stdio: "ignore", env: ENVIRONMENT });
  const [code] = await once(child, "close");

  expect([code, path, body]).toEqual([0, "/v2/keys/caf%E9", "value=M%FCller+%C3%BC"]);
});

describe.runIf(hasTerminal())("on a terminal", () => {
  test("shows the prompt on the terminal if stdout is redirected", async () => {
    const directory = mkdtempSync(join(tmpdir(), "kvctl-edges-"));
    closers.push(() => rmSync(directory, { recursive: true }));
    const into = join(directory, "value");
    const { url, seen } = await listen();

    const typed = { prompt: "Password: ", input: "secret\r", into };
    const { screen } = await onTerminal([...TIMEOUT_FLAGS, url, "-u", "root", "get", "/a"], typed);

    expect(seen).toEqual(["root:secret"]);
    expect([screen, readFileSync(into, "utf8")]).toEqual(["Password: \r\n", "v\n"]);
  });

  test.each([
    ["Ctrl-C", "\u0003", 130],
    ["Ctrl-D", "\u0004", 1],
  ])("%s at the password prompt sends nothing", async (_name, input, expected) => {
    const { url, seen } = await listen();

    const { code } = await onTerminal([...TIMEOUT_FLAGS, url, "-u", "root", "get", "/a"], {
      prompt: "Password: ",
      input,
    });

    expect([code, seen]).toEqual([expected, []]);
  });

  test("escapes control characters in values", async () => {
    const url = await serve((_request, response) => response.end(reply("\u001b[2J\u009bred\tö\nend")));

    const { screen } = await onTerminal([...TIMEOUT_FLAGS, url, "get", "/a"], {});

    expect(screen).toBe("\\u001b[2J\\u009bred\tö\r\nend\r\n");
  });
});

test("writes values to a pipe unchanged", async () => {
  const value = "\u001b[2J\u009bred\r";
  const url = await serve((_request, response) => response.end(reply(value)));

  const child = start(...TIMEOUT_FLAGS, url, "get", "/a");
  await once(child, "close");

  expect(child.text.stdout).toBe(`${value}\n`);
});

test("export warns about a key name with replaced bytes", async () => {
  const child = { key: "/caf\ufffd", value: "v", modifiedIndex: 3, createdIndex: 3 };
  const node = { dir: true, nodes: [child] };
  const url = await serveV2((_request, response) => response.end(JSON.stringify({ action: "get", node })));

  const started = start(...TIMEOUT_FLAGS, url, "export");
  await once(started, "close");

  expect(started.text.stderr).toBe(
    "Warning:  /caf\ufffd: may contain non-UTF-8 bytes, which the server replaces with U+FFFD\n",
  );
});

test("a watch outlasts --timeout if a proxy delays the response headers", async () => {
  const url = await serve((_request, response) => void setTimeout(() => response.end(reply("v")), 300));

  const child = start("--no-sync", "--timeout", "20ms", "--endpoints", url, "watch", "/a");
  const [code] = await once(child, "close");

  expect([code, child.text.stdout, child.text.stderr]).toEqual([0, "v\n", ""]);
});

test("a watch times out connecting to an unresponsive host", async () => {
  const program = `const server = require("node:net").createServer();
    server.listen({ port: 0, host: "127.0.0.1", backlog: 1 }, () => console.log(server.address().port));`;
  const frozen = spawn(process.execPath, ["-e", program], { stdio: ["ignore", "pipe", "inherit"] });
  closers.push(() => frozen.kill("SIGKILL"));
  const port = Number(String(await once(frozen.stdout, "data")));
  frozen.kill("SIGSTOP");
  // Once the accept queue is full, new connections get no response.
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

test("exec-watch runs the program even if the value does not fit in a variable", async () => {
  const values = ["a\0b", "x".repeat(200_000), "\udcff", "last"];
  const url = await serve((_request, response) => {
    const value = values.shift();
    if (value !== undefined) response.end(reply(value)); // later requests wait forever
  });

  const child = start(
    ...TIMEOUT_FLAGS,
    url,
    "exec-watch",
    "/a",
    "--",
    "sh",
    "-c",
    'echo "${ETCD_WATCH_VALUE-unset}"',
  );
  while (child.text.stdout.split("\n").length < 5) await once(child.stdout ?? child, "data");
  child.kill("SIGINT");
  const [code] = await once(child, "close");

  expect(code).toBe(0);
  expect(child.text.stdout.trim().split("\n").toSorted()).toEqual(["last", "unset", "unset", "unset"]);
  expect(child.text.stderr).toMatch(
    /ETCD_WATCH_VALUE is not set .* NUL bytes\n.*ETCD_WATCH_VALUE is not set .* too long.*\n.* not valid UTF-8/,
  );
});
