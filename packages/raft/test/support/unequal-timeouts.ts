// Simulates unequal election timeouts, as during a rolling configuration change.

import { nodeIdToBigInt } from "../../src/codec/node-id.ts";
import type { NodeOptions } from "../../src/node/index.ts";

/** Returns a `wrap` function that assigns the timeouts to members round-robin by ID. */
export function withTimeouts(
  electionTicks: readonly number[],
  { keepElectionTimer = true }: { readonly keepElectionTimer?: boolean } = {},
): (parts: NodeOptions) => NodeOptions {
  // A lease must expire before the shortest election timeout.
  const leaseTicks = Math.floor(Math.min(...electionTicks) / 2);
  return (parts) => {
    const electionTick = electionTicks[Number(nodeIdToBigInt(parts.raft.id) % BigInt(electionTicks.length))]!;
    return { ...parts, raft: { ...parts.raft, electionTick, leaseTicks, keepElectionTimer } };
  };
}
