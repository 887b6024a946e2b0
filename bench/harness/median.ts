/** Returns the median, or NaN for an empty list. */
export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  const upper = sorted.length >> 1;
  const high = sorted[upper] ?? Number.NaN;
  return sorted.length % 2 === 1 ? high : ((sorted[upper - 1] ?? Number.NaN) + high) / 2;
}

/** Returns the nearest-rank percentile for a `share` above 0 and up to 1, or NaN for an empty list. */
export function percentile(values: readonly number[], share: number): number {
  return Float64Array.from(values).toSorted()[Math.ceil(values.length * share) - 1] ?? Number.NaN;
}
