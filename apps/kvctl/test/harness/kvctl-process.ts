// The built program as a process of its own, and what it talks to.

import { spawn, spawnSync } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import type { IncomingMessage, ServerResponse } from "node:http";
import { fileURLToPath } from "node:url";
import { afterEach } from "vitest";

export const KVCTL: string = fileURLToPath(new URL("../dist/main.js", import.meta.url));
/** Code is kept in a HOME of the test's, or not at all. */
const NO_CODE_CACHE = { NODE_DISABLE_COMPILE_CACHE: "1" };
/** Nothing of the developer's: neither settings nor code. */
export const ENVIRONMENT: NodeJS.ProcessEnv = { PATH: process.env["PATH"], ...NO_CODE_CACHE };
/** Called behind each test. */
export const closers: (() => void)[] = [];

afterEach(() => {
  for (const close of closers.splice(0)) close();
});

/** Starts kvctl with pipes; what it prints is gathered in `text`. */
export function start(
  ...argv: readonly string[]
): ChildProcess & { text: { stdout: string; stderr: string } } {
  const child = spawn(process.execPath, [KVCTL, ...argv], {
    stdio: "pipe",
    env: ENVIRONMENT,
  });
  const text = { stdout: "", stderr: "" };
  child.stdout.setEncoding("utf8").on("data", (chunk: string) => (text.stdout += chunk));
  child.stderr.setEncoding("utf8").on("data", (chunk: string) => (text.stderr += chunk));
  closers.push(() => child.kill("SIGKILL"));
  return Object.assign(child, { text });
}

/** An HTTP server for one test; its URL. */
export async function serve(
  answer: (request: IncomingMessage, response: ServerResponse) => void,
): Promise<string> {
  const server = createServer(answer).listen(0, "127.0.0.1");
  closers.push(() => {
    server.closeAllConnections();
    server.close();
  });
  await once(server, "listening");
  const address = server.address();
  if (address === null || typeof address === "string")
    throw new Error("the server does not listen on a port");
  return `http://127.0.0.1:${address.port}`;
}

/** Runs kvctl on a pseudo-terminal of util-linux's script and types `input` when `prompt` shows up. `into`: a file for its output. */
export async function onTerminal(
  argv: readonly string[],
  {
    prompt = "\n",
    input = "",
    env = {},
    into,
  }: { prompt?: string; input?: string; env?: Record<string, string>; into?: string },
): Promise<{ readonly code: unknown; readonly screen: string }> {
  // The shell that script starts makes way for it: an interrupt is for kvctl, and so is its exit status.
  const command = `exec ${[process.execPath, KVCTL, ...argv].map((word) => `'${word}'`).join(" ")}${into === undefined ? "" : ` >'${into}'`}`;
  const child = spawn("script", ["-qec", command, "/dev/null"], {
    stdio: "pipe",
    env: { ...ENVIRONMENT, TERM: "xterm-256color", ...env },
  });
  closers.push(() => child.kill("SIGKILL"));
  let screen = "";
  let isTyped = false;
  child.stdout.setEncoding("utf8").on("data", (text: string) => {
    screen += text;
    if (isTyped || !screen.includes(prompt)) return;
    isTyped = true;
    if (input !== "") child.stdin.write(input);
  });
  const [code] = await once(child, "close");
  return { code, screen };
}

/** Whether there is a `script` with util-linux's flags, as on Debian; said loudly, or an error with KV_REQUIRE_PEERS=1. */
export function hasTerminal(): boolean {
  const { status } = spawnSync("script", ["-qec", "true", "/dev/null"], { stdio: "ignore" });
  if (status === 0) return true;
  if (process.env["KV_REQUIRE_PEERS"] === "1") throw new Error("there is no script of util-linux on PATH");
  process.stderr.write("\n*** NOT TESTED: kvctl on a terminal, because there is no script on PATH ***\n\n");
  return false;
}
