// Converts store indexes to approximate ages. Nodes have no timestamps, so the member samples its index over time.

import { age } from "./format.ts";
import { now } from "./now.ts";
import { usePoll } from "./poll.ts";

/** Consecutive ranges of indexes, each with its last index and the bounds of its age. */
type Ranges = readonly (readonly [through: number, minMs: number, maxMs: number | null])[];

/** Formats the age of an index, or returns null if it is unknown. */
export type AgeOf = (index: number) => string | null;

/** Polls the member's samples. A gateway has none. */
export function useAges(): AgeOf {
  const { data, atMs } = usePoll<{ readonly ranges: Ranges }>("/ui/api/ages");
  return (index) => {
    const range = data?.ranges.find(([through]) => through >= index);
    if (range === undefined) return null;
    const [, minMs, maxMs] = range;
    // A range is wide if the member was down, or loaded these indexes from a snapshot.
    const isClose = maxMs !== null && maxMs <= minMs * 1.1 + 5_000;
    return `${isClose ? "" : "over "}${age(Math.max(1_000, minMs + Math.max(0, now.value - atMs)))}`;
  };
}
