// Ends on time what expires: leases alone are late, and there are none for directories. Who has written a key removes
// it; the others do a little later what nobody has done, and ask etcd before: their clocks may be wrong.

import type { OverdueNode, UnixNanos } from "@kv/store";
import { leaseOf } from "./lease-ids.ts";
import type { Leases } from "./leases.ts";
import type { Mirror } from "./mirror.ts";

const LOOK_INTERVAL_MS = 100;

/** Removals on their way at once, and as many questions about what others have set. */
const REMOVALS_MAX = 64;

/** Those of other gateways may hide own ones. */
const LOOKED_AT_MAX = 4_096;

/** How long a key of another gateway is left to that one. */
const PATIENCE_NANOS = 1_000_000_000n;

/** Between two looks at a lease that etcd thinks has not ended, and two tries to remove what it does not let go. */
const ASK_AGAIN_MS = 1_000;

export interface ExpiryDeps {
  readonly mirror: Mirror;
  readonly leases: Leases;
  readonly now: () => UnixNanos;
  /** Removes what expires, if it is still the same. Never rejects. */
  readonly remove: (node: OverdueNode) => Promise<void>;
}

/** Looks for what is overdue, until it is stopped. */
export class Expiry {
  readonly #deps: ExpiryDeps;
  /** Apart, because etcd may let go nothing of others for long, as after it has elected a leader. */
  readonly #busy = { own: new Set<string>(), others: new Set<string>() };
  readonly #timer: NodeJS.Timeout;

  constructor(deps: ExpiryDeps) {
    this.#deps = deps;
    this.#timer = setInterval(() => this.#look(), LOOK_INTERVAL_MS);
    this.#timer.unref();
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  #look(): void {
    const { mirror, now } = this.#deps;
    // While v2 has the keys, these are copies that will be compared before they count again. And who moves keys there has told v2's
    // index when requests are held: clients that go on from it would miss what ends then.
    const { servesV2, heldAt } = mirror.notices;
    const { own, others } = this.#busy;
    if (servesV2 || heldAt !== 0 || (own.size >= REMOVALS_MAX && others.size >= REMOVALS_MAX)) return;
    const time = now();
    for (const node of mirror.store.overdue(time, LOOKED_AT_MAX)) {
      if (own.has(node.path) || others.has(node.path)) continue;
      const isOwn = this.#deps.leases.isOwnOver(leaseOf(node.expiration));
      if (!isOwn && time - node.expiration < PATIENCE_NANOS) continue;
      const busy = isOwn ? own : others;
      if (busy.size >= REMOVALS_MAX) continue;
      busy.add(node.path);
      void this.#end(node, isOwn, busy);
    }
  }

  async #end(node: OverdueNode, isOwn: boolean, busy: Set<string>): Promise<void> {
    const { leases, mirror, remove } = this.#deps;
    if (isOwn || (await leases.isOver(leaseOf(node.expiration)).catch(() => false))) {
      await remove(node);
      // One that is still there was refused, as by an etcd that is full, and would be again at once.
      if (mirror.store.look(node.path)?.expiration !== node.expiration) {
        busy.delete(node.path);
        // What is overdue behind it need not wait for the next look.
        if (busy.size === 0 || busy.size === REMOVALS_MAX / 2) this.#look();
        return;
      }
    }
    setTimeout(() => busy.delete(node.path), ASK_AGAIN_MS).unref();
  }
}
