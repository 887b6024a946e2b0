// Runs a mix of writes during an operation, and counts the calls that fail or apply twice.
//
// The program uses its client library with default options, and never repeats a call. Each of its clients performs
// rounds of five calls on new keys, and abandons a round after a failed call:
//
//   set      writes ROUND-set
//   create   writes ROUND-swap if that key is absent
//   swap     changes ROUND-swap if that key has the created value
//   txn      writes ROUND-txn and ROUND-delete
//   delete   deletes ROUND-delete
//
// If a set or a transaction applies twice, its key's version exceeds 1. If another call is executed twice, the second
// execution finds the effect of the first, and the call reports a conflict that no other writer can have caused.

import assert from "node:assert/strict";
import { join } from "node:path";
import process from "node:process";
import { z } from "zod";
import { ServerProcess } from "../harness/server-process.ts";
import { until } from "../harness/until.ts";
import { PROGRESS } from "./application.ts";
import type { CallName, CallReport, MixSettings } from "./mix-rounds.ts";

/** The client library of a program. */
export type MixLibrary = keyof typeof PROGRAMS;

const PROGRAMS = { "@kv/client": "mix-kv.ts", etcd3: "mix-etcd3.ts" } as const;

/** Enough calls for every kind to have been sent by several clients. */
const PROGRESS_CALLS = 30;

const rangeResponse = z.object({
  kvs: z.array(z.object({ key: z.base64(), version: z.int() })).default([]),
});

/** A program and its results. Disposing of it kills the program. */
export class Mix implements AsyncDisposable {
  readonly library: MixLibrary;
  readonly #process: ServerProcess;
  readonly #reports: CallReport[] = [];
  #parsedLength = 0;
  #isStopped = false;
  /** The version of each key that exists after the run. */
  #versions: ReadonlyMap<string, number> = new Map();

  constructor(library: MixLibrary, settings: MixSettings) {
    const command = [process.execPath, join(import.meta.dirname, "programs", PROGRAMS[library])] as const;
    this.library = library;
    this.#process = new ServerProcess([JSON.stringify(settings)], { command });
  }

  get isRunning(): boolean {
    return !this.#isStopped;
  }

  /** The calls that have succeeded so far, in order. */
  get applied(): readonly CallReport[] {
    return this.#parse().filter(({ result }) => result === "applied");
  }

  /** The error of each failed call. */
  get failures(): readonly string[] {
    return this.#parse().flatMap((report) => ("error" in report ? `${report.call}: ${report.error}` : []));
  }

  /** The calls that were executed more than once. It is complete after `verify`. */
  get duplicates(): readonly string[] {
    return this.#parse()
      .filter(({ round, call, result }) => {
        const isUnconditional = call === "set" || call === "txn";
        return isUnconditional ? this.#versionOf(round, call) > 1 : result === "conflict";
      })
      .map(({ round, call }) => `${call} in ${round}`);
  }

  /** Waits until more calls have succeeded. */
  async progress(): Promise<void> {
    const target = this.applied.length + PROGRESS_CALLS;
    await this.#until("more writes", () => this.applied.length >= target);
  }

  /** Stops the program once its calls in flight have returned. */
  async stop(): Promise<void> {
    this.#process.signal("SIGTERM");
    await this.#until("the end of its calls", () => this.#isStopped);
    await this.#process.kill("SIGKILL");
  }

  /** Checks that every successful call took effect, given etcdctl's JSON listing of `MIX_PREFIX`. */
  verify(listing: string): void {
    const { kvs } = rangeResponse.parse(JSON.parse(listing));
    this.#versions = new Map(kvs.map(({ key, version }) => [atob(key), version]));
    const lost = this.applied.filter((report) => !this.#hasEffect(report));
    assert(lost.length === 0, `${lost.length} calls had no effect, such as ${JSON.stringify(lost[0])}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#process.kill("SIGKILL");
  }

  #hasEffect({ round, call }: CallReport): boolean {
    if (call === "create") return this.#versionOf(round, "swap") >= 1;
    if (call === "swap") return this.#versionOf(round, "swap") >= 2;
    // A late duplicate of the transaction writes the deleted key again, and is counted as such.
    if (call === "delete") return this.#versionOf(round, "delete") === 0 || this.#versionOf(round, "txn") > 1;
    return this.#versionOf(round, call) >= 1;
  }

  #versionOf(round: string, name: CallName): number {
    return this.#versions.get(`${round}-${name}`) ?? 0;
  }

  #parse(): readonly CallReport[] {
    for (const line of this.#process.output.slice(this.#parsedLength).split("\n").slice(0, -1)) {
      if (line === "stopped") this.#isStopped = true;
      else this.#reports.push(JSON.parse(line));
      this.#parsedLength += line.length + 1;
    }
    return this.#reports;
  }

  async #until(what: string, isDone: () => boolean): Promise<void> {
    const poll = (): true | null => {
      this.#parse();
      return isDone() || null;
    };
    try {
      await until(what, poll, PROGRESS);
    } catch (cause) {
      const details = [...this.failures.slice(-5), this.#process.log.slice(-2_000)].join("\n");
      throw new Error(`the mix on ${this.library} did not report ${what}:\n${details}`, { cause });
    }
  }
}
