// Helpers that run the built kvctl as a child process against mock servers.

import { spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import type { IncomingMessage, ServerResponse } from "node:http";
import { fileURLToPath } from "node:url";
import { afterEach } from "vitest";
import { isInstalled } from "../../../../testing/support/prerequisites.mjs";

export const KVCTL: string = fileURLToPath(new URL("../../dist/main.js", import.meta.url));
const { NODE_COMPILE_CACHE } = process.env;
/** Uses CI's compile cache or none. Tests of the cache use their own HOME. */
const CODE_CACHE = NODE_COMPILE_CACHE ? { NODE_COMPILE_CACHE } : { NODE_DISABLE_COMPILE_CACHE: "1" };
/** A minimal environment without the developer's settings or cache. */
export const ENVIRONMENT: NodeJS.ProcessEnv = { PATH: process.env["PATH"], ...CODE_CACHE };
/** Cleanup callbacks that run after each test. */
export const closers: (() => void)[] = [];

afterEach(() => {
  for (const close of closers.splice(0)) close();
});

/** Starts kvctl with piped streams, and collects its output in `text`. */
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

/** Starts an HTTP server for one test and returns its URL. */
export async function serve(
  reply: (request: IncomingMessage, response: ServerResponse) => void,
): Promise<string> {
  const server = createServer(reply).listen(0, "127.0.0.1");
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

/**
 * Runs kvctl on a pseudo-terminal with util-linux's `script`, and types `input` once `prompt` appears. `into`
 * redirects stdout to a file, and `second` answers a later prompt.
 */
export async function onTerminal(
  argv: readonly string[],
  {
    prompt = "\n",
    input = "",
    env = {},
    into,
    second,
  }: {
    prompt?: string;
    input?: string;
    env?: Record<string, string>;
    into?: string;
    second?: { prompt: string; input: string };
  },
): Promise<{ readonly code: unknown; readonly screen: string }> {
  // Use exec, so that kvctl rather than the shell receives SIGINT and provides the exit code.
  const command = `exec ${[process.execPath, KVCTL, ...argv].map((word) => `'${word}'`).join(" ")}${into === undefined ? "" : ` >'${into}'`}`;
  const child = spawn("script", ["-qec", command, "/dev/null"], {
    stdio: "pipe",
    env: { ...ENVIRONMENT, TERM: "xterm-256color", ...env },
  });
  closers.push(() => child.kill("SIGKILL"));
  let screen = "";
  const pending = [{ prompt, input }, ...(second === undefined ? [] : [second])];
  child.stdout.setEncoding("utf8").on("data", (text: string) => {
    screen += text;
    const [next] = pending;
    if (next === undefined || !screen.includes(next.prompt)) return;
    pending.shift();
    if (next.input !== "") child.stdin.write(next.input);
  });
  const [code] = await once(child, "close");
  return { code, screen };
}

/** Reports whether util-linux's `script` is available. */
export function hasTerminal(): boolean {
  return isInstalled("script", ["-qec", "true", "/dev/null"]);
}
