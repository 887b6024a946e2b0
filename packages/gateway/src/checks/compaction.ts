// Warns if etcd does not compact its history. etcd 3 keeps every old value until it is compacted and rejects
// writes once the quota is full, which surprises operators used to v2. Compaction can also stop later: only
// the leader compacts, and a replacement member started without the flag may lead for months.

import type { Logger } from "@kv/server";
import { hasRevision } from "../cache/load.ts";
import type { EtcdClient } from "../etcd/client.ts";
import { ignoreRpcError } from "../etcd/errors.ts";
import type { Layout } from "../layout.ts";

/** A cluster that compacts at all does so within this many revisions. */
const MANY_REVISIONS = 100_000;

const POLL_INTERVAL_MS = 3_600_000;

/** Limits the warning to once a day. */
const CHECKS_PER_WARNING = 24;

/**
 * Four days of hourly samples. Some clusters retain three days on purpose, following an example in etcd's
 * manual.
 */
const SAMPLES_MAX = 96;

export interface CompactionCheckDeps {
  readonly client: Pick<EtcdClient, "range">;
  readonly layout: Layout;
  readonly logger: Pick<Logger, "warn">;
}

/** Periodically checks that etcd compacts its history. */
export class CompactionCheck {
  readonly #deps: CompactionCheckDeps;
  #timer: NodeJS.Timeout | null = null;
  #checksSinceWarning = CHECKS_PER_WARNING;
  /** etcd's revision at each recent check, oldest first. */
  readonly #seen: number[] = [];

  constructor(deps: CompactionCheckDeps) {
    this.#deps = deps;
  }

  /** Checks now, and then hourly until `stop`. */
  start(): void {
    void this.check();
    this.#timer = setInterval(() => void this.check(), POLL_INTERVAL_MS);
    this.#timer.unref();
  }

  stop(): void {
    if (this.#timer !== null) clearInterval(this.#timer);
  }

  /** Runs one check. etcd errors are ignored because the check repeats. */
  async check(): Promise<void> {
    const { client, layout, logger } = this.#deps;
    this.#checksSinceWarning++;
    try {
      const { header } = await client.range({ key: layout.offset, end: null, countOnly: true });
      this.#seen.push(header.revision);
      const old = this.#seen.length > SAMPLES_MAX ? this.#seen.shift() : undefined;
      if (this.#checksSinceWarning < CHECKS_PER_WARNING) return;
      const isKept =
        (await this.#keepsAllSince(1, header.revision)) ||
        (old !== undefined && (await this.#keepsAllSince(old, header.revision)));
      if (!isKept) return;
      this.#checksSinceWarning = 0;
      logger.warn("etcd does not compact its history and will exceed its quota", {
        code: "etcd-no-compaction",
        revisions: header.revision,
      });
    } catch (error) {
      ignoreRpcError(error);
    }
  }

  /** Reports whether etcd still holds a long uncompacted history from `revision` to `last`. */
  async #keepsAllSince(revision: number, last: number): Promise<boolean> {
    const { client, layout } = this.#deps;
    return last - revision + 1 >= MANY_REVISIONS && (await hasRevision(client, layout, revision));
  }
}
