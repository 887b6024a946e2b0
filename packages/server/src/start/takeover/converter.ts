// Turns a member's etcd data into kv's first snapshot, and logs the progress.

import { setImmediate as yieldToEventLoop } from "node:timers/promises";
import { allocate, budgetBytes, processLimits } from "@kv/http/internal/memory";
import type { Store } from "@kv/store";
import { BASE_LEVEL } from "../../config/feature-level.ts";
import { AUTH_ENABLED_PATH } from "../../entries/auth-paths.ts";
import type { StartContext } from "../context.ts";
import { readEtcdMember, type EtcdMember } from "./etcd-member.ts";
import { buildFirstSnapshot } from "../../datadir/first-snapshot.ts";

const PROGRESS_INTERVAL_MS = 2_000;

/** Holds the converted data from the member's report until it is known whether the cluster needs it. */
export class Converter {
  readonly #context: StartContext;
  /** Level 2 only if a member of 1.5 requests it, or an earlier release has begun the takeover there. */
  #level: number = BASE_LEVEL;
  #member: EtcdMember | null = null;
  #encoded: { readonly planId: string; readonly store: Store } | null = null;

  constructor(context: StartContext) {
    this.#context = context;
  }

  /** Every member converts its own data, which also shows whether it has enough memory. @throws {StartError} */
  async report(): Promise<Pick<EtcdMember, "report" | "v2Counts">> {
    const { report, v2Counts } = (this.#member = await this.#read());
    return { report, v2Counts };
  }

  /** Converts the data again if the members agree on another level, at which it may not fit. @throws {StartError} */
  async selectLevel(level: number): Promise<void> {
    if (level === this.#level) return;
    this.#context.logger.notice(`the members agree on feature level ${level}`);
    this.#level = level;
    this.release(null);
    this.#member = await this.#read();
  }

  /** Returns the store if it is the state of a plan, which saves loading the snapshot. Frees any other data. */
  release(planId: string | null): Store | null {
    const store = this.#encoded?.planId === planId ? this.#encoded.store : null;
    this.#member = this.#encoded = null;
    return store;
  }

  /** Yields the state of a plan's snapshot. */
  async *encode(planId: string): AsyncGenerator<Uint8Array> {
    this.#encoded = null;
    const { store, report, removedIds } = this.#member ?? (await this.#read());
    [this.#member, this.#encoded] = [null, { planId, store }];
    const cluster = { members: report.members, removedIds, level: this.#level };
    buildFirstSnapshot(store, { cluster, leases: "keep", tokenKey: "drop", records: {}, index: "keep" });
    yield* store.freezeWithLog().encode({ pause: this.#pause, reuseBuffer: true });
  }

  async #read(): Promise<EtcdMember> {
    const { config, paths, fileSystem, logger, clock, now } = this.#context;
    let loggedAtMs = Number.NEGATIVE_INFINITY;
    const onProgress = (percent: number): void => {
      if (clock.now() - loggedAtMs < PROGRESS_INTERVAL_MS) return;
      loggedAtMs = clock.now();
      logger.info("reading etcd's data", { percent });
    };
    onProgress(0);
    const member = await readEtcdMember(paths, {
      fileSystem,
      budgetBytes: (count) =>
        allocate(budgetBytes(processLimits(), count === 1 ? "single" : "clustered")).keysBytes,
      level: this.#level,
      enableV2: config.enableV2,
      now,
      pause: this.#pause,
      onProgress,
    });
    const { report, v2Counts, store } = member;
    const { v2Keys } = v2Counts;
    logger.info("read etcd's data", {
      keys: report.keyCount,
      v2Keys,
      revision: report.revision,
      raftIndex: report.commit,
    });
    if (report.v2 === "merged" && v2Keys > 0 && store.peek(AUTH_ENABLED_PATH) === "true")
      logger.warn("authentication applies to v2 and v3 clients alike", { code: "takeover-v2-auth", v2Keys });
    return member;
  }

  readonly #pause = (): Promise<void> => {
    const { signal, yieldLoop = yieldToEventLoop } = this.#context;
    signal?.throwIfAborted();
    return yieldLoop();
  };
}
