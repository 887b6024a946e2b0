// Generates request IDs that are unique across members and restarts without coordination.
//
// The top 16 bits are the low 16 bits of the member ID. The lower 48 bits are a random 40-bit start value and
// an 8-bit counter that may overflow into it, plus the other 48 bits of the member ID.
//
// The lower 48 bits are a safe integer and identify the waiter. One in 65,536 pairs of members shares the
// 16-bit prefix. Without the addition, such members could generate the same IDs when they start together, and
// one would apply its own request in place of the other's entry.

import { nodeIdToBigInt } from "@kv/raft/internal";
import type { NodeId } from "@kv/raft";

const TWO_32 = 0x1_0000_0000;
const TWO_48 = 0x1_0000_0000_0000;
const TIME_BITS = 2 ** 40;
const COUNTER_SIZE = 2 ** 8;

/** Generates the request IDs of one member. */
export class IdGenerator {
  /** The 16 bits that identify the member. */
  readonly prefix: number;
  #suffix: number;

  /**
   * `start` is a per-process random value below 2 ** 40, so that IDs from a previous run that are still in
   * the raft log are not reused.
   */
  constructor(member: NodeId, start: number) {
    const id = nodeIdToBigInt(member);
    this.prefix = Number(id & 0xffffn);
    this.#suffix = (Number(id >> 16n) + (start % TIME_BITS) * COUNTER_SIZE) % TWO_48;
  }

  /** Returns the lower 48 bits of a new, unique ID. */
  nextSuffix(): number {
    this.#suffix = (this.#suffix + 1) % TWO_48;
    return this.#suffix;
  }

  /** Returns the upper 32 bits of the ID with this suffix. */
  high(suffix: number): number {
    return this.prefix * 0x1_0000 + Math.floor(suffix / TWO_32);
  }

  /** Returns the suffix of an ID, or -1 if another member generated it. */
  ownSuffix(high: number, low: number): number {
    return high >>> 16 === this.prefix ? (high & 0xffff) * TWO_32 + low : -1;
  }
}

/** Formats an ID as hex, as configuration changes need it. */
export function idToHex(high: number, low: number): string {
  return ((BigInt(high) << 32n) | BigInt(low)).toString(16);
}
