// Runs suites one after another within a time budget. testing/support/time-budget.mjs is the suites' side.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import process from "node:process";
import { createInterface } from "node:readline";

/** How long a suite may take after its deadline to finish its current seed, cycle or case. */
const GRACE_MS = 5 * 60_000;

/**
 * Gives each suite a share of the remaining time by its weight, so that unused time goes to later suites.
 *
 * @param {{ name: string, weight: number, command: string, graceMs?: number }[]} suites
 * @param {{ budgetMs: number, niceness: number, print: (line: string) => void, signal?: AbortSignal }} options
 * @returns {Promise<{ name: string, elapsedMs: number, coverage: string[], failure: string | null }[]>}
 */
export async function runSuites(suites, options) {
  const endMs = Date.now() + options.budgetMs;
  const results = [];
  for (const [at, suite] of suites.entries()) {
    if (options.signal?.aborted) break;
    const shareMs = ((endMs - Date.now()) * suite.weight) / weightOf(suites.slice(at));
    // An earlier suite's overrun costs this suite at most half of its planned share.
    const plannedMs = (options.budgetMs * suite.weight) / weightOf(suites);
    results.push(await runSuite(suite, Math.ceil(Math.max(shareMs, plannedMs / 2)), options));
  }
  return results;
}

function weightOf(suites) {
  return suites.reduce((sum, { weight }) => sum + weight, 0);
}

async function runSuite({ name, command, graceMs = GRACE_MS }, shareMs, { niceness, print, signal }) {
  print(`=== ${name}, for ${Math.round(shareMs / 1000)} s: ${command}`);
  const startMs = Date.now();
  const limitMs = shareMs + graceMs;
  // `timeout` creates a process group and kills all of it, including the suite's servers. Node's `detached` would
  // create a session, and Linux ignores niceness between sessions.
  const args = ["--signal=KILL", `${limitMs / 1000}`, "nice", "-n", `${niceness}`, "sh", "-c", command];
  const child = spawn("timeout", args, {
    cwd: join(import.meta.dirname, "../.."),
    env: { ...process.env, KV_DEADLINE: `${startMs + shareMs}` },
    stdio: ["ignore", "pipe", "pipe"],
  });
  const kill = () => killGroup(child.pid);
  signal?.addEventListener("abort", kill);
  child.once("exit", kill); // a test that times out leaves its servers running

  const coverage = [];
  for (const input of [child.stdout, child.stderr]) {
    createInterface({ input }).on("line", (line) => {
      if (line !== "") print(`[${name}] ${line}`);
      const match = /^covered: (\d+ .+)/.exec(line);
      if (match !== null) coverage.push(match[1]);
    });
  }
  const [status, signalName] = await once(child, "close");
  signal?.removeEventListener("abort", kill);

  const elapsedMs = Date.now() - startMs;
  let failure = null;
  if (signal?.aborted) failure = "interrupted";
  else if (status !== 0) failure = elapsedMs >= limitMs ? "hung" : `exited with ${status ?? signalName}`;
  else if (coverage.length === 0 || coverage.some((text) => text.startsWith("0 "))) failure = "ran nothing";
  return { name, elapsedMs, coverage, failure };
}

function killGroup(pid) {
  try {
    process.kill(-pid, "SIGKILL");
  } catch (error) {
    if (error.code !== "ESRCH") throw error;
  }
}
