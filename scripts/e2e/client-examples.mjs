// Runs the programs in packages/client/examples as a user would, and checks what they print.

import { spawn } from "node:child_process";
import { on, once } from "node:events";
import { cpSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";

/** Turns a line that never appears into a failure. */
const TIMEOUT_MS = 90_000;

/** What to do with each example. `start` runs it, and `kvctl` talks to the same server. */
const SCENARIOS = {
  async "live-config.mjs"(start, kvctl) {
    const app = start();
    await app.prints(/started: .*'info'/);
    kvctl("set", "/config/api", '{"maxConnections":-1}');
    await app.prints(/keeping the previous settings: .*\/config\/api: maxConnections/, "stderr");
    kvctl("set", "/config/api", '{"logLevel":"debug"}');
    await app.prints(/changed: .*'debug'/);
    await app.stop();
  },
  async "service-discovery.mjs"(start) {
    const first = start();
    const [, url] = await first.prints(/1 up: (\S+)\n/);
    if (!(await fetch(url)).ok) throw new Error(`${url} does not serve`);
    const second = start();
    await Promise.all([first.prints(/2 up/), second.prints(/2 up/)]);
    await first.stop();
    await second.prints(/1 up/);
    await second.stop();
  },
  async "leader-election.mjs"(start, kvctl, endpoint) {
    const a = start("a");
    await a.prints(/a is the leader/);
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    const report = await fetch(`${endpoint}/v2/keys/report?wait=true&waitIndex=1`, { signal });
    if (!(await report.text()).includes("written by a")) throw new Error("the leader wrote no report");
    kvctl("rm", "--recursive", "/election");
    await a.prints(/a is no longer the leader\na is the leader/);
    const b = start("b");
    await b.prints(/b is campaigning/);
    await a.stop();
    await b.prints(/b is the leader/);
    await b.stop();
  },
  async "work-queue.mjs"(start, kvctl) {
    const worker = start();
    await start("no-address", "ann@example.org").exits();
    await Promise.all([
      worker.prints(/attempt 2 failed: .*no-address/, "stderr"),
      worker.prints(/sent mail to ann/),
    ]);
    await worker.stop();
    if (kvctl("ls", "/mails/items") !== "") throw new Error("a job is left in the queue");
    if (kvctl("ls", "/mails/undelivered") === "") throw new Error("the failed job is lost");
  },
};

/** The file names of the examples. */
export const EXAMPLES = Object.keys(SCENARIOS);

/** Copies an example from the client that is installed in `project`, and runs it. */
export async function runExample(file, { project, endpoint, kvctl }) {
  cpSync(join(project, "node_modules/@kv/client/examples", file), join(project, file));
  const children = [];
  const start = (...args) => {
    const options = { cwd: project, env: { ...process.env, KV_ENDPOINTS: endpoint }, timeout: TIMEOUT_MS };
    const child = spawn("node", [file, ...args], { ...options, killSignal: "SIGKILL" });
    children.push(child);
    return controlsOf(child);
  };
  try {
    await SCENARIOS[file](start, kvctl, endpoint);
  } finally {
    for (const child of children) child.kill("SIGKILL");
  }
}

function controlsOf(child) {
  const closed = once(child, "close");
  const streams = { stdout: readerOf(child.stdout), stderr: readerOf(child.stderr) };
  const failure = (problem) => new Error(`${problem}\n${streams.stdout.all()}${streams.stderr.all()}`);
  const exits = async () => {
    const [status] = await closed;
    if (status !== 0) throw failure(`exit status ${status}`);
  };
  return {
    /** Waits for a match after the previous one on that stream. */
    async prints(pattern, stream = "stdout") {
      const match = await streams[stream].next(pattern);
      if (match === null) throw failure(`nothing matches ${pattern}`);
      return match;
    },
    exits,
    stop() {
      child.kill("SIGTERM");
      return exits();
    },
  };
}

function readerOf(stream) {
  let text = "";
  let offset = 0;
  stream.setEncoding("utf8").on("data", (chunk) => (text += chunk));
  const chunks = on(stream, "data", { close: ["close"] });
  return {
    all: () => text,
    async next(pattern) {
      do {
        const match = pattern.exec(text.slice(offset));
        if (match === null) continue;
        offset += match.index + match[0].length;
        return match;
      } while (!(await chunks.next()).done);
      return null;
    },
  };
}
