// Runs the wrk load generator with load.lua.

import { execFile } from "node:child_process";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { consulGate, v2Gate } from "./gate.ts";
import type { Operation } from "./operations.ts";
import { pinned } from "../harness/pinned.ts";
import type { Program } from "../harness/programs.ts";

const run = promisify(execFile);

/** What to send, from how many connections, for how long. */
export interface Load {
  readonly operation: Operation | "txn";
  readonly connections: number;
  readonly seconds: number;
  /** The directory for keys that the operation creates. */
  readonly directory: string;
  /** A taskset CPU list for wrk, or null for all CPUs. */
  readonly cpus: string | null;
  /** Selects the API. Default: kvd. */
  readonly program?: Program;
  /** The URL that wrk connects to. Default: the URL that controls the start barrier. */
  readonly loadUrl?: string;
  /** A header line for every request after the start barrier. */
  readonly header?: string;
  /** The longest expected latency, if it exceeds the usual wait at the start barrier. */
  readonly latencyMaxMs?: number;
  /** Runs after `seconds`. The load continues until it resolves. */
  readonly beforeStop?: () => Promise<void>;
}

/** wrk's measurements after the start barrier. Latencies are in microseconds. */
export interface Sample {
  readonly requests: number;
  readonly seconds: number;
  readonly p50: number;
  readonly p99: number;
}

const THREADS_MAX = 2;

/** A backstop. Normally SIGINT stops the run. */
const DURATION_MAX_SECONDS = 300;

/** Slower responses count as failures. */
const TIMEOUT_SECONDS = 20;

/**
 * Runs wrk. Calls `onStart` with its pid just before the load starts, and the function that it returns after
 * wrk exits.
 *
 * @throws {Error} if any request failed, which invalidates the sample.
 */
export async function runWrk<T>(
  url: string,
  load: Load,
  onStart: (pid: number) => () => T,
): Promise<Sample & T> {
  const gate = load.program === "consul" ? await consulGate(url) : v2Gate(url, load.latencyMaxMs);
  const [program, ...words] = pinned(load.cpus, ["wrk", ...wrkWords(load.loadUrl ?? url, load, gate.path)]);
  const running = run(program, words);
  const { child } = running;
  const endedEarly = running.then(({ stdout }) => {
    throw new Error(`wrk ended before the load began:\n${stdout}`);
  });
  try {
    await Promise.race([gate.allWaiting(load.connections), endedEarly]);
    const onEnd = onStart(child.pid ?? 0);
    await gate.open();
    await delay(load.seconds * 1_000);
    await load.beforeStop?.();
    child.kill("SIGINT");
    const { stdout } = await running;
    return { ...onEnd(), ...sampleOf(stdout) };
  } catch (error) {
    child.kill("SIGKILL");
    throw error;
  }
}

function wrkWords(url: string, load: Load, gatePath: string): readonly string[] {
  const threads = Math.min(THREADS_MAX, load.connections);
  if (load.connections % threads !== 0) throw new Error(`${load.connections} connections: must be 1 or even`);
  const flags = `-t ${threads} -c ${load.connections} -d ${DURATION_MAX_SECONDS}s --timeout ${TIMEOUT_SECONDS}s`;
  const script = join(import.meta.dirname, "load.lua");
  const request = load.program === "consul" ? `consul-${load.operation}` : load.operation;
  const scriptWords = [
    request,
    `${load.connections}`,
    `${threads}`,
    load.directory,
    gatePath,
    load.header ?? "",
  ];
  return [...flags.split(" "), "-s", script, url, "--", ...scriptWords];
}

function sampleOf(output: string): Sample {
  const line = output.split("\n").find((candidate) => candidate.startsWith("{"));
  if (line === undefined) throw new Error(`wrk printed no results:\n${output}`);
  const { errors, ...sample } = JSON.parse(line) as Sample & { readonly errors: number };
  if (errors !== 0) throw new Error(`${errors} of ${sample.requests} requests failed:\n${output}`);
  if (sample.requests === 0) throw new Error(`no request completed:\n${output}`);
  return sample;
}
