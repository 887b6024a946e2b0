// Delta debugging: removes ever smaller groups of actions from a plan for as long as it still fails.

/**
 * Returns the shortest subset of `numbers` found for which `stillFails` is true.
 *
 * @param runLimit the maximum number of calls to `stillFails`.
 */
export async function minimize(
  numbers: readonly number[],
  stillFails: (keep: readonly number[]) => Promise<boolean>,
  runLimit: number,
): Promise<readonly number[]> {
  let best = numbers;
  let runs = 0;
  let size = Math.ceil(best.length / 2);
  while (runs < runLimit && size > 0) {
    let isShorter = false;
    for (let start = 0; start < best.length && runs < runLimit; runs++) {
      const keep = best.toSpliced(start, size);
      if (await stillFails(keep)) {
        best = keep;
        isShorter = true;
      } else start += size;
    }
    if (!isShorter || size > 1) size = size === 1 ? 0 : Math.ceil(size / 2);
  }
  return best;
}
