// Runs a program from programs/ during an operation, and collects its reports.
//
// A program opens several clients with all endpoints. Each client contends for one lock, and the holder keeps it. Each
// client also puts one new key after another, and the first one watches them all. The program never repeats a put, and
// reports every watch and session that it has to replace.
//
// On SIGTERM, the program stops writing, and every contender takes and releases the lock. The watch continues.

import { join } from "node:path";
import process from "node:process";
import { buildGoProgram } from "../harness/go-programs.ts";
import { outputOf } from "../harness/programs.ts";
import type { ClientFiles } from "../harness/secure-cluster.ts";
import { ServerProcess, type Command } from "../harness/server-process.ts";
import { until } from "../harness/until.ts";

/** Exceeds a call's timeout plus a lock's TTL, because a failed call can leave a lock to expire. */
export const PROGRESS = { timeoutMs: 120_000 };

/** What an operation can cost an application without breaking a guarantee. */
export const DISRUPTIONS = ["failed call", "ended watch", "gap", "lost session"] as const;
export type Disruption = (typeof DISRUPTIONS)[number];

/** The client library of a program. */
export type Library = "Go" | "@kv/client";

/** How a program reaches the cluster. */
export interface Login extends ClientFiles {
  readonly endpoints: readonly string[];
  readonly user: string;
  readonly passwordFile: string;
}

/** The shape of a program's load. */
export interface Load {
  readonly contenders: number;
  readonly ttlSeconds: number;
}

/** A program's only argument, as JSON. */
export interface ProgramSettings extends Login, Load {
  /** The prefix of the keys, which ends with a slash. */
  readonly keys: string;
  readonly lock: string;
  /** Makes the keys of a restarted program unique. */
  readonly incarnation: string;
  /** The pause between a client's puts. */
  readonly writePauseMs: number;
  /** If a put takes longer than this, its client continues with the next one. */
  readonly writeWaitMs: number;
  /** The watch starts after this revision. With 0, the program lists the keys first. */
  readonly seenRevision: number;
}

/** A line of a program's stdout, as JSON, or its exit. Times are from the wall clock. */
export type Report =
  | { readonly type: "acknowledged"; readonly key: string; readonly startMs: number; readonly endMs: number }
  | { readonly type: "event"; readonly key: string; readonly revision: number }
  | { readonly type: "listed"; readonly keys: readonly string[]; readonly revision: number }
  | { readonly type: "waiting" | "acquired" | "released"; readonly contender: number }
  | { readonly type: Disruption; readonly error: string }
  | { readonly type: "stopped" | "exited" };

/** A write that the cluster has acknowledged. */
export type Write = Extract<Report, { type: "acknowledged" }>;

/** The clients of a program together write at most once in this time. */
const WRITE_INTERVAL_MS = 25;

/**
 * Keeps a client writing while one member hangs. Much less would pile up calls during an outage, and Go's client logs in
 * once for each call whose token is rejected.
 */
const WRITE_WAIT_MS = 1_000;

/** Enough writes for every client of a program to have reached every member. */
const PROGRESS_WRITES = 20;

let goProgram: Promise<string> | null = null;

/** Builds the Go program, once per process, and returns its path. */
export function buildGoClient(): Promise<string> {
  return (goProgram ??= buildGoProgram(join(import.meta.dirname, "programs/go-client.go")));
}

/** Writes `count` keys with random values under `prefix`, one per request. */
export async function fill(login: Login, prefix: string, count: number, sizeBytes: number): Promise<void> {
  await outputOf(await buildGoClient(), [
    JSON.stringify({ ...login, keys: prefix, fill: { count, sizeBytes } }),
  ]);
}

/** A program and its reports, across restarts. Disposing of it kills the program. */
export class Application implements AsyncDisposable {
  readonly library: Library;
  /** The prefix of the keys that the program writes and watches. */
  readonly keys: string;
  readonly lock: string;
  readonly #load: Load;
  readonly #reports: Report[] = [];
  #process: ServerProcess | null = null;
  #parsedLength = 0;
  #startCount = 0;

  constructor(library: Library, load: Load) {
    this.library = library;
    this.keys = `/app/${library === "Go" ? "go" : "kv"}/`;
    this.lock = `${this.keys.slice(0, -1)}-lock`;
    this.#load = load;
  }

  get isRunning(): boolean {
    return this.#process !== null;
  }

  /** All reports so far, in order. */
  get reports(): readonly Report[] {
    this.#parseOutput();
    return this.#reports;
  }

  get writes(): readonly Write[] {
    return this.reports.filter((report) => report.type === "acknowledged");
  }

  /** Starts the program, and waits until it writes and holds its lock. Its watch resumes where it stopped. */
  async start(login: Login): Promise<void> {
    const command: Command =
      this.library === "Go"
        ? [await buildGoClient()]
        : [process.execPath, join(import.meta.dirname, "programs/kv-client.ts")];
    const settings: ProgramSettings = {
      ...login,
      ...this.#load,
      keys: this.keys,
      lock: this.lock,
      incarnation: String(++this.#startCount),
      writePauseMs: WRITE_INTERVAL_MS * this.#load.contenders,
      writeWaitMs: WRITE_WAIT_MS,
      seenRevision: this.reports.findLast((report) => "revision" in report)?.revision ?? 0,
    };
    this.#parsedLength = 0;
    this.#process = new ServerProcess([JSON.stringify(settings)], { command });
    await Promise.all([this.#more("waiting", this.#load.contenders), this.#more("acquired", 1)]);
    await this.progress();
  }

  /** Waits until more writes are acknowledged. */
  progress(): Promise<void> {
    return this.#more("acknowledged", PROGRESS_WRITES);
  }

  /** Stops the program once every contender has had the lock and the watch has delivered the last write. */
  async stop(): Promise<void> {
    const stopped = this.#more("stopped", 1);
    this.#process?.signal("SIGTERM");
    await stopped;
    const last = this.writes.slice(-PROGRESS_WRITES);
    await this.#until("the last events", () => {
      const seen = this.seenKeys();
      return last.every(({ key }) => seen.has(key));
    });
    await this.kill();
  }

  /** Kills the program, and keeps its reports. */
  async kill(): Promise<void> {
    if (this.#process === null) return;
    await this.#process.kill("SIGKILL");
    this.#parseOutput();
    this.#reports.push({ type: "exited" });
    this.#process = null;
  }

  /** Returns the keys that the watch has delivered, or that the program has listed after a gap. */
  seenKeys(): ReadonlySet<string> {
    return new Set(
      this.reports.flatMap((report) =>
        report.type === "event" ? report.key : "keys" in report ? report.keys : [],
      ),
    );
  }

  /** Returns the error of each disruption of a type. */
  errorsOf(type: Disruption): readonly string[] {
    return this.reports.flatMap((report) => (report.type === type ? report.error : []));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.kill();
  }

  #parseOutput(): void {
    const text = this.#process?.output.slice(this.#parsedLength) ?? "";
    for (const line of text.split("\n").slice(0, -1)) {
      this.#reports.push(JSON.parse(line));
      this.#parsedLength += line.length + 1;
    }
  }

  #more(type: Report["type"], count: number): Promise<void> {
    const countNow = (): number => this.reports.filter((report) => report.type === type).length;
    const target = countNow() + count;
    return this.#until(`${count} more "${type}"`, () => countNow() >= target);
  }

  async #until(what: string, isDone: () => boolean): Promise<void> {
    try {
      await until(what, () => isDone() || null, PROGRESS);
    } catch (cause) {
      const errors = this.reports.flatMap((report) => ("error" in report ? report.error : [])).slice(-5);
      const details = [...errors, this.#process?.log.slice(-2_000)].join("\n");
      throw new Error(`the program on ${this.library} did not report ${what}:\n${details}`, { cause });
    }
  }
}
