// Selects the old snapshots that make past states readable. A WAL can be replayed only from a snapshot, and the
// newest few cover a small part of it.

/** Keeps the first snapshot of each WAL segment, in addition to the newest snapshots. */
export interface HistoryRetention {
  /** The first raft index of each segment, oldest first. */
  readonly segmentIndexes: readonly number[];
  /** The limit on the total size of the additional snapshots. */
  readonly limitBytes: number;
}

/**
 * Returns the snapshots to keep. If one per segment does not fit, they are spaced evenly, so that purging the
 * oldest one shortens the history only a little.
 */
export async function selectForHistory(
  oldestFirst: readonly string[],
  { segmentIndexes, limitBytes }: HistoryRetention,
  sizeOf: (name: string) => Promise<number>,
): Promise<Set<string>> {
  const kept = new Set<string>();
  let coveredSegment = -1;
  let freeBytes = limitBytes;
  for (const name of oldestFirst) {
    const index = Number.parseInt(name.slice(name.indexOf("-") + 1), 16);
    const segment = segmentIndexes.findLastIndex((first) => first <= index);
    if (segment <= coveredSegment) continue;
    const sizeBytes = await sizeOf(name);
    if (sizeBytes > freeBytes) continue;
    const spacing = (sizeBytes * segmentIndexes.length) / limitBytes;
    if (kept.size > 0 && segment - coveredSegment < spacing) continue;
    kept.add(name);
    coveredSegment = segment;
    freeBytes -= sizeBytes;
  }
  return kept;
}
