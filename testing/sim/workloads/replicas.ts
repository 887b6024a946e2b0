// Samples every member. It checks that members at the same index have the same state, and that the final state
// is the result of the event log.

import { NONE } from "@kv/raft";
import type { NodeExtern } from "@kv/store";
import type { Incarnation } from "../machine.ts";
import { filesOf, keysOf, read, type WorkloadContext } from "./context.ts";
import { describe } from "./v3/key-model.ts";

const SAMPLE_INTERVAL_MS = 250;

interface Sample {
  readonly etcdIndex: number;
  /** The term in which the member leads, or 0, and the time of the first sample that saw it. */
  readonly leaderTerm: number;
  readonly leaderSinceMs: number;
}

/** Compares the members' stores. */
export class Replicas {
  readonly #context: WorkloadContext;
  readonly #samples = new Map<Incarnation, Sample>();
  readonly #etcdIndexByRaftIndex = new Map<number, number>();
  readonly #leasesByRaftIndex = new Map<number, string>();
  readonly #stateByEtcdIndex = new Map<number, string>();
  /** The time at which each event was first seen. */
  readonly #seen: { readonly atMs: number; readonly index: number }[] = [];

  constructor(context: WorkloadContext) {
    this.#context = context;
    context.log.onEvent(({ node }) =>
      this.#seen.push({ atMs: context.world.nowMs, index: node.modifiedIndex }),
    );
    // A tiny log may evict a refresh between two samples.
    context.cluster.onStarted((member) =>
      member.server.localState.store.changes.listeners.add((event) => {
        if (event?.refresh === true && member.server.featureLevel >= 3)
          this.#addRefreshes(member, event.etcdIndex - 1);
      }),
    );
    this.#sampleAll();
  }

  /** Returns an index that was committed by the given time. */
  indexAt(timeMs: number): number {
    return this.#seen.findLast(({ atMs }) => atMs <= timeMs)?.index ?? 0;
  }

  /** Whether a member has led in one term, without a pause, transfer or shutdown, from `sinceMs` until now. */
  isSteadyLeader(member: Incarnation, sinceMs: number): boolean {
    const sample = this.#samples.get(member);
    if (sample === undefined || sample.leaderTerm === 0 || sample.leaderTerm !== leaderTermOf(member))
      return false;
    return !member.isStopping && Math.max(sample.leaderSinceMs, member.process.pausedUntilMs) < sinceMs;
  }

  /** Checks that no write is missing from the final state, and none is there without an event. */
  check(): void {
    const { world, cluster, log } = this.#context;
    for (const { running } of cluster.members) {
      if (running === null) continue;
      this.#compare(running);
      if (running.server.featureLevel >= 3) this.#addRefreshes(running, 0);
      const { etcdIndex } = running.server;
      const files = filesOf(read(running, "/1"));
      const expected = log.filesAt("/1/", etcdIndex);
      const isEqual =
        files.length === expected.size && files.every(({ key, value }) => expected.get(key) === value);
      if (etcdIndex < log.acknowledgedIndex || (log.isComplete && !isEqual))
        world.violate(
          "lost-write",
          `the keys of ${running.machine.name} are not those of index ${log.lastIndex}`,
        );
    }
  }

  #sampleAll(): void {
    const { world, cluster } = this.#context;
    world.after(SAMPLE_INTERVAL_MS, () => this.#sampleAll());
    for (const member of cluster.running) {
      if (!member.server.readiness.isReady) continue;
      const previous = this.#samples.get(member);
      const { etcdIndex } = member.server;
      const leaderTerm = leaderTermOf(member);
      const leaderSinceMs = previous?.leaderTerm === leaderTerm ? previous.leaderSinceMs : world.nowMs;
      this.#samples.set(member, { etcdIndex, leaderTerm, leaderSinceMs });
      if (etcdIndex !== previous?.etcdIndex) this.#compare(member);
      this.#compareLeases(member);
      if (member.server.featureLevel >= 3) this.#addRefreshes(member, previous?.etcdIndex ?? 0);
    }
  }

  /** A refresh that detaches a lease is a v3 event, although no v2 watch reports it. */
  #addRefreshes({ server, machine }: Incarnation, afterIndex: number): void {
    const { log } = this.#context;
    for (const event of server.localState.store.changes.from(Math.max(log.firstIndex, afterIndex + 1)))
      if (event.refresh) log.add(event, machine.name);
  }

  /** Leases change without a store index. The remaining time of each also reveals the lease clock. */
  #compareLeases({ server, machine }: Incarnation): void {
    const { raftIndex, leases } = server;
    const { local } = leases;
    const state = JSON.stringify(
      local.all().map((lease) => [lease, local.remainingSeconds(lease), local.keysOf(lease.id)]),
    );
    if ((this.#leasesByRaftIndex.get(raftIndex) ?? state) !== state)
      this.#context.world.violate(
        "same-state",
        `the leases of ${machine.name} differ at raft index ${raftIndex}`,
      );
    this.#leasesByRaftIndex.set(raftIndex, state);
  }

  #compare(member: Incarnation): void {
    const { world } = this.#context;
    const { raftIndex, etcdIndex } = member.server;
    const keys = member.server.featureLevel === 0 ? [] : keysOf(member);
    const orphan = keys.find(
      ({ lease }) => lease !== null && member.server.leases.local.get(lease, null) === null,
    );
    if (orphan !== undefined) world.violate("lease-late", `${orphan.key} has outlived its lease`);
    const state = stateOf(read(member, "/")) + keys.map(describe).join();
    const isRestored = world.nowMs - member.machine.restoredAtMs < SAMPLE_INTERVAL_MS;
    if (isRestored && state.includes("/~value ")) world.count("movedKeyInSentSnapshot");
    const known = this.#stateByEtcdIndex.get(etcdIndex);
    if (known !== undefined) world.count("statesCompared");
    if ((this.#etcdIndexByRaftIndex.get(raftIndex) ?? etcdIndex) !== etcdIndex || (known ?? state) !== state)
      world.violate("same-state", `${member.machine.name} differs at raft index ${raftIndex}`);
    this.#etcdIndexByRaftIndex.set(raftIndex, etcdIndex);
    this.#stateByEtcdIndex.set(etcdIndex, state);
  }
}

/** A leader that is transferring leadership, as after a disk stall, drops proposals and does not count. */
function leaderTermOf({ server }: Incarnation): number {
  const status = server.raftStatus();
  // A member returns raft's whole status, of which the public type declares only a part.
  if (!("transferee" in status)) throw new Error("the raft status has no transferee");
  return status.lead === server.id && status.transferee === NONE ? status.term : 0;
}

function stateOf({ key, value, expiration, lease, modifiedIndex, createdIndex, nodes }: NodeExtern): string {
  let state = `${key} ${value} ${expiration} ${lease} ${modifiedIndex} ${createdIndex}\n`;
  for (const node of nodes ?? []) state += stateOf(node);
  return state;
}
