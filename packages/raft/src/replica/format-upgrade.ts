// Upgrades the cluster to format 2, which adds the retry window and binary commands. An older program stops at the
// upgrade entry, so a member proposes it only if a command needs it and all members have announced their support.
//
// An announcement is a session entry with extra fields, which older programs ignore and omit from their snapshots.
// A member repeats its announcement if it has restored such a snapshot. The member that did so first therefore sees
// all announcements, and upgrades on behalf of the others.

import type { Clock } from "../node/index.ts";
import { encodeRelease, encodeSession, FORMAT, type Tables } from "./format.ts";
import type { MemberRecord } from "./interfaces.ts";

/** Until the upgrade, a member sends this many request IDs, or fills this part of the table. */
const EARLY_REQUEST_COUNT = 1_024;
const EARLY_LOAD = 0.125;
/** How long commands wait for a member that has never started, in resend intervals. */
const FIRST_START_INTERVALS = 3;

export interface FormatUpgradeOptions {
  readonly self: MemberRecord;
  readonly state: Tables & { readonly isUpgradeRequested: boolean };
  readonly clock: Clock;
  readonly submit: (data: Uint8Array) => void;
  readonly resendMs: number;
}

/** One member's part in the upgrade. Use it only once the member's session is open. */
export class FormatUpgrade {
  readonly #options: FormatUpgradeOptions;
  #requestCount = 0;
  #hasHeldBinary = false;
  #heldSinceMs = Number.POSITIVE_INFINITY;
  #upgradeDueMs = 0;
  #announceDueMs = 0;

  constructor(options: FormatUpgradeOptions) {
    this.#options = options;
  }

  /** Returns whether a command that is binary or has a request ID may be sent, and upgrades if possible. */
  accepts(isBinary: boolean): boolean {
    const { state, clock } = this.#options;
    if (state.sessions.retention !== null) return true;
    if (isBinary) this.#hasHeldBinary = true;
    else this.#requestCount++;
    this.advance();
    if (this.#hasOlderMember()) return !isBinary;
    if (!isBinary && this.#requestCount <= EARLY_REQUEST_COUNT && state.sessions.load < EARLY_LOAD)
      return true;
    this.#heldSinceMs = Math.min(this.#heldSinceMs, clock.now());
    return false;
  }

  /** Sends the announcement or the upgrade entry if it is due. */
  advance(): void {
    const { self, state, clock, submit, resendMs } = this.#options;
    const { retention, byMember, requests } = state.sessions;
    const own = byMember.get(self.nodeId);
    if (retention !== null || own === undefined) return;
    const nowMs = clock.now();
    const mustRequest = this.#hasHeldBinary && !state.isUpgradeRequested;
    if ((own.format < FORMAT || mustRequest) && nowMs >= this.#announceDueMs) {
      this.#announceDueMs = nowMs + resendMs;
      submit(encodeSession(self, own.epoch, own.nonce, mustRequest));
    }
    const isNeeded = state.isUpgradeRequested || this.#requestCount + requests.size > 0;
    if (!isNeeded || nowMs < this.#upgradeDueMs || this.#hasOlderMember()) return;
    const haveAllStarted = byMember.size === state.membership.members.length;
    if (!haveAllStarted && nowMs < this.#heldSinceMs + FIRST_START_INTERVALS * resendMs) return;
    this.#upgradeDueMs = nowMs + resendMs;
    submit(encodeRelease(0));
  }

  #hasOlderMember(): boolean {
    for (const { format } of this.#options.state.sessions.byMember.values()) if (format < FORMAT) return true;
    return false;
  }
}
