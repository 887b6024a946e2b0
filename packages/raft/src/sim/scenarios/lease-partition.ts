// Scenario: a leader keeps its lease through a few witnesses while partitioned from the other members. The
// witnesses are then pushed to elect a new leader. Clients write to the new leader and read from the old one,
// which exposes a lease that outlives the witnesses' promise not to vote. Random faults produce this only
// once in thousands of seeds.
//
//   outsiders ══ cut ══ leader ── witnesses, which acknowledge its heartbeats
//   then: trigger the witnesses, cut them off from the leader, and let the outsiders campaign

import type { RandomStream } from "../random-stream.ts";
import type { LiveMember } from "../sim-cluster.ts";
import type { SimMember } from "../sim-member.ts";
import type { SimNetwork } from "../sim-network.ts";
import type { World } from "../world.ts";
import { ELECTION_TICKS, TICK_MS, type ClusterShape } from "../profile.ts";
import type { ActionSpec } from "../plan.ts";

/** An event that could make a witness forget its promise not to vote. */
export type ElectionTrigger = "crash" | "campaign" | "fallBack" | "transfer" | "none";

/** The steps of the scenario, as plan actions. */
export type LeasePartitionAction =
  | { readonly kind: "besiege"; readonly witnessCount: number; readonly durationMs: number }
  | { readonly kind: "tempt"; readonly how: ElectionTrigger }
  | { readonly kind: "cutOffBesieged"; readonly isOneWay: boolean; readonly durationMs: number }
  | { readonly kind: "campaignOutside" };

const TRIGGERS = ["crash", "campaign", "fallBack", "transfer", "none"] as const;
/** The scenario uses dedicated clients, which are never blocked by other operations. */
const FIRST_WRITER = 20;
const WRITER_COUNT = 3;
const FIRST_READER = 30;
const READER_COUNT = 4;
const ROUND_COUNT = 16;
const ROUND_MS = 30;
/** The earliest time after the campaign at which a new leader may exist. */
const FIRST_ROUND_MS = 12;

/** Members that have not heard from the leader for this long may elect a new one. */
const ELECTION_MS = ELECTION_TICKS * TICK_MS;

/**
 * Other actions are suppressed for this long, because writes would leave the outsiders too far behind to be
 * elected.
 */
export const LEASE_PARTITION_MS = 2_500;

/** Generates the scenario's actions, including the client operations that would observe a stale read. */
export function drawLeasePartition(
  random: RandomStream,
  shape: ClusterShape,
  fromMs: number,
): { atMs: number; spec: ActionSpec }[] {
  const how = random.pick(TRIGGERS);
  const laterMs = random.between(1_200, 2_200);
  // A transfer needs the leader's `TimeoutNow` to reach the witness.
  const isOneWay = how === "transfer" || random.chance(0.3);
  const untilCampaignMs = random.between(8, 250);
  const witnessCount = random.pick([1, 2]);
  // If the witnesses are too few for a quorum, the leader steps down soon after an election becomes possible.
  const isQuorum = 2 * (witnessCount + 1) > shape.memberCount;
  const cutOffMs = fromMs + (isQuorum ? laterMs : ELECTION_MS);
  // The switch to etcd2 mode must precede the last valid promise.
  const triggerMs = how === "fallBack" ? fromMs : cutOffMs;
  const campaignMs = cutOffMs + untilCampaignMs;
  const actions: { atMs: number; spec: ActionSpec }[] = [
    { atMs: fromMs, spec: { kind: "besiege", witnessCount, durationMs: 4_500 } },
    { atMs: triggerMs, spec: { kind: "tempt", how } },
    { atMs: cutOffMs, spec: { kind: "cutOffBesieged", isOneWay, durationMs: 2_000 } },
    { atMs: campaignMs, spec: { kind: "campaignOutside" } },
  ];
  const key = random.below(shape.keyCount);
  for (let i = 0; i < ROUND_COUNT; i++) {
    const roundMs = campaignMs + FIRST_ROUND_MS + i * ROUND_MS;
    actions.push(
      { atMs: roundMs, spec: operation(FIRST_WRITER + (i % WRITER_COUNT), key, "write") },
      { atMs: roundMs + ROUND_MS / 3, spec: operation(FIRST_READER + (i % READER_COUNT), key, "read") },
      {
        atMs: roundMs + (2 * ROUND_MS) / 3,
        spec: operation(FIRST_READER + ((i + 1) % READER_COUNT), key, "read"),
      },
    );
  }
  return actions;
}

// Sends writes to the leader with the highest term, and reads to the one with the lowest.
function operation(client: number, key: number, f: "read" | "write"): ActionSpec {
  return { kind: "operation", client, key, f, via: f === "read" ? "claimant" : "leader", member: 0 };
}

/** Runs the scenario against one leader. */
export class LeasePartition {
  readonly #world: World;
  readonly #network: SimNetwork;
  readonly #leader: LiveMember;
  readonly #witnesses: readonly SimMember[];
  readonly #outsiders: readonly SimMember[];

  constructor(
    parts: { readonly world: World; readonly network: SimNetwork },
    leader: LiveMember,
    members: readonly SimMember[],
    witnessCount: number,
  ) {
    const { voters } = leader.incarnation.node.appliedConfState;
    const others = members.filter(({ id }) => voters.includes(id) && id !== leader.member.id);
    this.#world = parts.world;
    this.#network = parts.network;
    this.#leader = leader;
    this.#witnesses = others.slice(0, witnessCount);
    this.#outsiders = others.slice(witnessCount);
  }

  begin(durationMs: number): void {
    this.#world.coverage.count("siege");
    this.#cut(this.#outsiders, durationMs, false);
  }

  trigger(how: ElectionTrigger, crash: (member: SimMember) => void): void {
    const { incarnation: leading } = this.#leader;
    for (const witness of this.#witnesses) {
      const { incarnation } = witness;
      if (how === "crash") crash(witness);
      else if (how === "campaign") incarnation?.clock.run(() => incarnation.node.campaign());
      else if (how === "fallBack") incarnation?.clock.run(() => incarnation.node.setCompat("etcd2"));
      else if (how === "transfer")
        // may fail because the leader is partitioned
        leading.clock.run(() => void leading.node.transferLeader(witness.id).catch(() => {}));
    }
  }

  cutOff(durationMs: number, isOneWay: boolean): void {
    this.#cut(this.#witnesses, durationMs, isOneWay);
  }

  campaignOutside(): void {
    for (const { incarnation } of this.#outsiders) incarnation?.clock.run(() => incarnation.node.campaign());
  }

  #cut(others: readonly SimMember[], durationMs: number, isOneWay: boolean): void {
    const { id } = this.#leader.member;
    const setCut = (isCut: boolean): void => {
      for (const other of others) {
        if (!isOneWay) this.#network.setCut(id, other.id, isCut);
        this.#network.setCut(other.id, id, isCut);
      }
    };
    setCut(true);
    this.#world.after(durationMs, () => setCut(false));
  }
}
