// Expires keys on time. Leases alone expire late and cannot remove directories. The gateway that wrote a key
// removes it. Other gateways step in a little later, and check the lease first because their clocks may be
// skewed.

import type { OverdueNode, UnixNanos } from "@kv/store";
import { leaseOf } from "./lease-ids.ts";
import type { Leases } from "./leases.ts";
import type { Mirror } from "../cache/mirror.ts";

const POLL_INTERVAL_MS = 100;

/** Limits concurrent removals of this gateway's keys, and separately of other gateways' keys. */
const REMOVALS_MAX = 64;

/**
 * The maximum number of overdue nodes per scan. It is large because nodes that other gateways expire may come
 * first.
 */
const SCAN_MAX = 4_096;

/** How long another gateway gets to expire its own key. */
const OTHER_GATEWAY_GRACE_NANOS = 1_000_000_000n;

/** The delay before rechecking a live lease or retrying a rejected removal. */
const RETRY_DELAY_MS = 1_000;

/** How long `catchUp` starts new removals, which delays startup. */
const CATCH_UP_MS = 2_000;

export interface ExpiryDeps {
  readonly mirror: Mirror;
  readonly leases: Leases;
  readonly now: () => UnixNanos;
  /** Removes an overdue node if it is unchanged. Never rejects. */
  readonly remove: (node: OverdueNode) => Promise<void>;
}

/** Scans for overdue nodes until it is stopped. */
export class Expiry {
  readonly #deps: ExpiryDeps;
  /**
   * Separate limits, because other gateways' leases can stay live for a long time, for example after a leader
   * election.
   */
  readonly #busy = { own: new Set<string>(), others: new Set<string>() };
  readonly #timer: NodeJS.Timeout;

  constructor(deps: ExpiryDeps) {
    this.#deps = deps;
    this.#timer = setInterval(() => this.#scan(), POLL_INTERVAL_MS);
    this.#timer.unref();
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  /** Removes the nodes that expired while no gateway was running. Later scans retry any that remain. */
  async catchUp(): Promise<void> {
    const { mirror, leases, now, remove } = this.#deps;
    const deadlineMs = performance.now() + CATCH_UP_MS;
    const nodes = [...mirror.store.overdue(now(), SCAN_MAX)].values();
    const drain = async (): Promise<void> => {
      for (const node of nodes) {
        const { servesV2, heldAt } = mirror.controlKeys;
        if (servesV2 || heldAt !== 0 || performance.now() >= deadlineMs) return;
        if (await leases.isExpired(leaseOf(node.expiration)).catch(() => false)) await remove(node);
      }
    };
    await Promise.all(Array.from({ length: REMOVALS_MAX }, drain));
  }

  #scan(): void {
    const { mirror, now } = this.#deps;
    // While v2 serves the keys, these are only copies that the next migration will compare. During a hold, a
    // rollback has already fixed the v2 index, so clients resuming from it would miss an expiry.
    const { servesV2, heldAt } = mirror.controlKeys;
    const { own, others } = this.#busy;
    if (servesV2 || heldAt !== 0 || (own.size >= REMOVALS_MAX && others.size >= REMOVALS_MAX)) return;
    const time = now();
    for (const node of mirror.store.overdue(time, SCAN_MAX)) {
      if (own.has(node.path) || others.has(node.path)) continue;
      const isOwn = this.#deps.leases.isOwnExpired(leaseOf(node.expiration));
      if (!isOwn && time - node.expiration < OTHER_GATEWAY_GRACE_NANOS) continue;
      const busy = isOwn ? own : others;
      if (busy.size >= REMOVALS_MAX) continue;
      busy.add(node.path);
      void this.#expire(node, isOwn, busy);
    }
  }

  async #expire(node: OverdueNode, isOwn: boolean, busy: Set<string>): Promise<void> {
    const { leases, mirror, remove } = this.#deps;
    if (isOwn || (await leases.isExpired(leaseOf(node.expiration)).catch(() => false))) {
      await remove(node);
      // If the node still exists, etcd rejected the removal, for example over quota. An immediate retry would
      // fail too.
      if (mirror.store.peekNode(node.path)?.expiration !== node.expiration) {
        busy.delete(node.path);
        // Continue with the backlog without waiting for the next scan.
        if (busy.size === 0 || busy.size === REMOVALS_MAX / 2) this.#scan();
        return;
      }
    }
    setTimeout(() => busy.delete(node.path), RETRY_DELAY_MS).unref();
  }
}
