// Suggests a correction for a mistyped name.

/** Returns the closest name, or null if more than a quarter of the typed characters differ. */
export function nearest(typed: string, names: readonly string[]): string | null {
  let best: string | null = null;
  let bestDistance = Math.floor(typed.length / 4) + 1;
  for (const name of names) {
    const distance = editDistance(typed.replaceAll("_", "-").toLowerCase(), name);
    if (distance < bestDistance) [best, bestDistance] = [name, distance];
  }
  return best;
}

/** Returns the Levenshtein distance between `a` and `b`. */
function editDistance(a: string, b: string): number {
  // Each row holds the distances from one prefix of `a` to every prefix of `b`.
  let row = Array.from({ length: b.length + 1 }, (_, length) => length);
  for (let i = 1; i <= a.length; i++) {
    const next = [i];
    for (let j = 1; j <= b.length; j++) {
      const replaced = row[j - 1]! + Number(a[i - 1] !== b[j - 1]);
      next.push(Math.min(replaced, row[j]! + 1, next[j - 1]! + 1));
    }
    row = next;
  }
  return row[b.length]!;
}
