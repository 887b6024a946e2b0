// Suggests corrections for mistyped commands and flags.

import editDistance from "damerau-levenshtein";

/** Returns the first closest candidate, or null if all need more than one edit per three characters. */
export function nearest(word: string, candidates: readonly string[]): string | null {
  let best: string | null = null;
  let bestDistance = Number.POSITIVE_INFINITY;
  for (const candidate of candidates) {
    const most = Math.max(word.length, candidate.length) / 3;
    // The difference in length is a lower bound on the distance.
    if (Math.abs(word.length - candidate.length) > most) continue;
    const distance = editDistance(word, candidate).steps;
    if (distance >= bestDistance || distance > most) continue;
    best = candidate;
    bestDistance = distance;
  }
  return best;
}
