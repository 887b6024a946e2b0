// Tracks whether a member is currently reachable, and since when.

import type { NodeId } from "@kv/raft";
import type { Clock } from "./clock.ts";
import type { LogFields, Logger } from "./log.ts";

/** The number of state changes that are logged per minute. */
const LOGGED_CHANGES_MAX = 10;
const MINUTE_MS = 60_000;

/**
 * How many distinct seconds of a minute must see a change before the peer counts as flapping. After this
 * process was paused, as for a VM snapshot, all pending dials are accepted together and replace each other,
 * but that burst lasts only a second or two.
 */
const SECONDS_MIN = 5;

/** A peer is active after a success and inactive after a failure. Changes are logged, with a rate limit. */
export class PeerStatus {
  readonly #id: NodeId;
  readonly #clock: Clock;
  readonly #logger: Logger;
  #activeSince: number | null = null;
  /** The `clock.now()` at which the peer last became inactive, or null if it never has. */
  deactivatedAt: number | null = null;
  #minuteBegan = Number.NEGATIVE_INFINITY;
  #changeCount = 0;
  readonly #seconds = new Set<number>();
  #hasWarned = false;

  constructor(id: NodeId, clock: Clock, logger: Logger) {
    this.#id = id;
    this.#clock = clock;
    this.#logger = logger;
  }

  /** The `clock.now()` at which the peer became active, or null while it is inactive. */
  get activeSince(): number | null {
    return this.#activeSince;
  }

  /** Records a successful exchange. */
  activate(): void {
    if (this.#activeSince !== null) return;
    this.#activeSince = this.#clock.now();
    this.#logChange("peer became active", { peer: this.#id });
  }

  /** Records a failure. `reason` is used only in log output. */
  deactivate(reason: string): void {
    if (this.#activeSince === null) return;
    this.#activeSince = null;
    this.deactivatedAt = this.#clock.now();
    this.#logChange("peer became inactive", { peer: this.#id, reason });
  }

  #logChange(message: string, fields: LogFields): void {
    const now = this.#clock.now();
    if (now - this.#minuteBegan >= MINUTE_MS) {
      this.#minuteBegan = now;
      this.#changeCount = 0;
      this.#seconds.clear();
      this.#hasWarned = false;
    }
    this.#seconds.add(Math.floor(now / 1_000));
    this.#changeCount++;
    if (this.#changeCount <= LOGGED_CHANGES_MAX) {
      this.#logger.info(message, fields);
    } else if (!this.#hasWarned && this.#seconds.size >= SECONDS_MIN) {
      this.#hasWarned = true;
      this.#logger.warn("peer connections are flapping", { code: "peer-flapping", peer: this.#id });
    }
  }
}
