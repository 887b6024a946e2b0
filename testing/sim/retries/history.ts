// What the members have applied, taken from their stores and not from responses. A write's tag, such as `w17`, is part of
// its value. A lease's TTL encodes the tag of its grant.

import type { StoreEvent } from "@kv/store";
import type { SimCluster } from "../cluster.ts";
import type { World } from "../environment/world.ts";
import type { Incarnation } from "../machine.ts";

/** The TTL of the lease that write number 0 would grant, in seconds. No lease expires in a simulation. */
export const BASE_TTL = 10_000;

/** Returns the tag in a value or a request body. */
export function tagIn(text: string | null): string | null {
  return /\bw\d+/.exec(text ?? "")?.[0] ?? null;
}

/** The changes of all generations of the cluster. */
export class History {
  /** Called whenever a member applies a write that has a tag. */
  onApplied: (tag: string, member: Incarnation) => void = () => {};
  readonly #world: World;
  /** The events of each generation, by index. */
  readonly #generations: Map<number, StoreEvent>[] = [];
  /** The tag of each lease's grant, by the lease's ID. */
  readonly #leaseTags = new Map<string, string>();

  constructor(world: World) {
    this.#world = world;
  }

  /** Records the changes of a cluster from now on. */
  follow(cluster: SimCluster): void {
    const events = new Map<number, StoreEvent>();
    this.#generations[cluster.generation] = events;
    cluster.onStarted((member) => {
      const { server, process } = member;
      server.localState.store.changes.listeners.add((event) => {
        if (event !== null && process.isAlive) this.#add(events, event, member);
      });
      let raftIndex = 0;
      const stop = this.#world.afterEachStep(() => {
        if (server.raftIndex !== raftIndex) this.#addLeases(member);
        raftIndex = server.raftIndex;
      });
      process.onExit(stop);
    });
  }

  /** Returns the events of all generations. An event that a recovered member has replayed appears once. */
  events(): StoreEvent[] {
    const all = this.#generations.flatMap((events) => [...events.values()]);
    return [...new Map(all.map((event) => [describe(event), event])).values()];
  }

  /** Returns the IDs of the leases that a write has granted. */
  leasesOf(tag: string): string[] {
    return [...this.#leaseTags.keys()].filter((id) => this.#leaseTags.get(id) === tag);
  }

  /** Returns the last event of a store path up to an index, if that generation has one. */
  lastEvent(generation: number, path: string, throughIndex = Infinity): StoreEvent | undefined {
    const events = [...this.#generations[generation]!.values()];
    return events.findLast(({ node }) => node.key === path && node.modifiedIndex <= throughIndex);
  }

  #add(events: Map<number, StoreEvent>, event: StoreEvent, member: Incarnation): void {
    const { key, value, modifiedIndex } = event.node;
    if (!key.startsWith("/1/")) return;
    const known = events.get(modifiedIndex);
    if (known === undefined) {
      events.set(modifiedIndex, event);
      this.#world.record(describe(event));
    } else if (describe(known) !== describe(event)) {
      const text = `${member.machine.name} has ${describe(event)} instead of ${describe(known)}`;
      this.#world.violate("same-state", text);
    }
    const tag = tagIn(value);
    if (tag !== null) this.onApplied(tag, member);
  }

  #addLeases({ server }: Incarnation): void {
    for (const { id, ttl } of server.leases.local.all()) this.#leaseTags.set(id, `w${ttl - BASE_TTL}`);
  }
}

function describe({ action, node }: StoreEvent): string {
  return `#${node.modifiedIndex} ${action} ${node.key} ${tagIn(node.value) ?? ""}`;
}
