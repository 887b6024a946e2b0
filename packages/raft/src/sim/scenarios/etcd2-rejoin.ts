// Scenario: a partitioned member rejoins with a higher term and hears from an etcd 2.x leader. That leader
// would treat any reply as coming from a new leader and forward all writes to the sender. Random faults
// produce this only once in hundreds of seeds.
//
//   an etcd 2.x member becomes leader ─► a follower is isolated and campaigns ─► it rejoins during writes

import type { ActionSpec } from "../plan.ts";
import type { ClusterShape } from "../profile.ts";
import type { RandomStream } from "../random-stream.ts";

/** The scenario uses dedicated clients, which are never blocked by other operations. */
const FIRST_CLIENT = 40;
const WRITE_COUNT = 24;
const WRITE_EVERY_MS = 15;

/** Maximum duration of the scenario. */
export const ETCD2_REJOIN_MS = 5_000;

/** Generates the scenario's actions, starting at `fromMs`. */
export function drawEtcd2Rejoin(
  random: RandomStream,
  shape: ClusterShape,
  fromMs: number,
): { atMs: number; spec: ActionSpec }[] {
  const etcd2Member = random.below(shape.memberCount);
  const isolated = (etcd2Member + 1) % shape.memberCount;
  const awayFromMs = fromMs + 1_000;
  const awayMs = random.between(1_500, 3_000);
  const actions: { atMs: number; spec: ActionSpec }[] = [
    { atMs: fromMs, spec: { kind: "replaceProgram", member: etcd2Member, program: "etcd2", downMs: 10 } },
    { atMs: fromMs + 500, spec: { kind: "campaign", member: etcd2Member } },
    { atMs: awayFromMs, spec: { kind: "partition", side: 1 << isolated, durationMs: awayMs } },
  ];
  for (let i = 0; i < WRITE_COUNT; i++) {
    actions.push({
      atMs: awayFromMs + awayMs + i * WRITE_EVERY_MS,
      spec: {
        kind: "operation",
        client: FIRST_CLIENT + i,
        key: random.below(shape.keyCount),
        f: "write",
        via: "forward",
        member: etcd2Member,
      },
    });
  }
  return actions;
}
