// The narrow place of mixed clusters: a member that was cut off comes back in a later term, and hears a
// leader of etcd 2.x. Whatever it answers, that leader takes it for word from a new one, and sends all
// writes there. Chance alone brings a leader of etcd 2.x and a stray together once in hundreds of seeds.
//
//   veteran becomes etcd 2.x and leader ─► stray is cut off, and campaigns ─► comes back while clients write

import type { Deed } from "./plan.ts";
import type { ClusterShape } from "./profile.ts";
import type { RandomStream } from "./random-stream.ts";

/** Clients of its own, so that none waits for the answer to something else. */
const FIRST_CLIENT = 40;
const WRITE_COUNT = 24;
const WRITE_EVERY_MS = 15;

/** What a homecoming lasts at most. */
export const HOMECOMING_MS = 5_000;

/** Draws a homecoming that begins at `fromMs`. */
export function drawHomecoming(
  random: RandomStream,
  shape: ClusterShape,
  fromMs: number,
): { atMs: number; deed: Deed }[] {
  const veteran = random.below(shape.memberCount);
  const stray = (veteran + 1) % shape.memberCount;
  const awayFromMs = fromMs + 1_000;
  const awayMs = random.between(1_500, 3_000);
  const deeds: { atMs: number; deed: Deed }[] = [
    { atMs: fromMs, deed: { kind: "replaceProgram", member: veteran, program: "etcd2", downMs: 10 } },
    { atMs: fromMs + 500, deed: { kind: "campaign", member: veteran } },
    { atMs: awayFromMs, deed: { kind: "partition", side: 1 << stray, durationMs: awayMs } },
  ];
  for (let i = 0; i < WRITE_COUNT; i++) {
    deeds.push({
      atMs: awayFromMs + awayMs + i * WRITE_EVERY_MS,
      deed: {
        kind: "operation",
        client: FIRST_CLIENT + i,
        key: random.below(shape.keyCount),
        f: "write",
        via: "forward",
        member: veteran,
      },
    });
  }
  return deeds;
}
