// Suggests a correction for a mistyped name.

import editDistance from "leven";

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
