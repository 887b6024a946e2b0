// Swarm testing: each seed enables only some kinds of fault, because faults mask each other.

import type { RandomStream } from "./random-stream.ts";

/** Enables each kind with probability `share`, then calls `draw` with 2 to `maxCount` of the enabled kinds. */
export function drawSwarm<Kind>(
  random: RandomStream,
  kinds: readonly Kind[],
  { share, maxCount }: { readonly share: number; readonly maxCount: number },
  draw: (kind: Kind) => void,
): void {
  const enabled = kinds.filter(() => random.chance(share));
  const count = enabled.length === 0 ? 0 : random.between(2, maxCount);
  for (let i = 0; i < count; i++) draw(enabled[random.below(enabled.length)]!);
}
