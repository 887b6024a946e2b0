// Which name somebody meant who mistyped it.

/** The name with the fewest differing letters, if they are few: one in four. */
export function nearest(typed: string, names: readonly string[]): string | null {
  let best: string | null = null;
  let bestDistance = Math.floor(typed.length / 4) + 1;
  for (const name of names) {
    const distance = distanceBetween(typed.replaceAll("_", "-").toLowerCase(), name);
    if (distance < bestDistance) [best, bestDistance] = [name, distance];
  }
  return best;
}

/** How many letters have to be inserted, left out or replaced to turn `a` into `b`. */
function distanceBetween(a: string, b: string): number {
  // Each row holds the distances of a beginning of `a` from all beginnings of `b`.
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
