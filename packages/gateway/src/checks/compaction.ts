// etcd 3 keeps every old value until somebody compacts it, and refuses writes when that fills its quota. Who comes from
// v2 does not know this duty, so it is said in time. Nor does it last: of several members the one that leads compacts, if it was
// started so, and one that has replaced another may lead for months.

import type { Logger } from "@kv/server";
import type { EtcdClient } from "./etcd/client.ts";
import { RpcError } from "./etcd/errors.ts";
import type { Layout } from "./layout.ts";

/** A cluster that compacts at all has done so before it comes to this revision. */
const MANY_REVISIONS = 100_000;

const LOOK_INTERVAL_MS = 3_600_000;

/** Says so once a day. */
const LOOKS_PER_WARNING = 24;

/** Four days. Some keep three on purpose, as an example of etcd's manual does. */
const LOOKS_REMEMBERED = 96;

export interface HistoryCheckDeps {
  readonly client: Pick<EtcdClient, "range">;
  readonly layout: Layout;
  readonly logger: Pick<Logger, "warn">;
}

/** Looks from time to time whether etcd compacts its history. */
export class HistoryCheck {
  readonly #deps: HistoryCheckDeps;
  #timer: NodeJS.Timeout | null = null;
  #looksSinceWarning = LOOKS_PER_WARNING;
  /** etcd's revisions at the last looks, the oldest first. */
  readonly #seen: number[] = [];

  constructor(deps: HistoryCheckDeps) {
    this.#deps = deps;
  }

  /** Looks now, and every hour until `stop`. */
  start(): void {
    void this.look();
    this.#timer = setInterval(() => void this.look(), LOOK_INTERVAL_MS);
    this.#timer.unref();
  }

  stop(): void {
    if (this.#timer !== null) clearInterval(this.#timer);
  }

  /** Never rejects: it is looked at again. */
  async look(): Promise<void> {
    const { client, layout, logger } = this.#deps;
    this.#looksSinceWarning++;
    try {
      const { header } = await client.range({ key: layout.offset, end: null, countOnly: true });
      this.#seen.push(header.revision);
      const old = this.#seen.length > LOOKS_REMEMBERED ? this.#seen.shift() : undefined;
      if (this.#looksSinceWarning < LOOKS_PER_WARNING) return;
      const isKept =
        (await this.#keepsAllSince(1, header.revision)) ||
        (old !== undefined && (await this.#keepsAllSince(old, header.revision)));
      if (!isKept) return;
      this.#looksSinceWarning = 0;
      logger.warn(
        "etcd does not compact its history, and will refuse writes when it is full: " +
          "start each member with --auto-compaction-retention=1",
        { revisions: header.revision },
      );
    } catch (error) {
      if (!(error instanceof RpcError)) throw error; // out of reach
    }
  }

  /** Whether etcd still knows all that has happened from one revision to another, and that is much. */
  async #keepsAllSince(revision: number, last: number): Promise<boolean> {
    if (last - revision + 1 < MANY_REVISIONS) return false;
    const { client, layout } = this.#deps;
    try {
      await client.range({ key: layout.offset, end: null, countOnly: true, revision });
      return true;
    } catch (error) {
      if (error instanceof RpcError && error.isCompacted) return false;
      throw error;
    }
  }
}
