// Suggests corrections for mistyped commands and flags.

import editDistance from "leven";

/** Returns the first closest candidate, or null if all need more than one edit per three characters. */
export function nearest(word: string, candidates: readonly string[]): string | null {
  let best: string | null = null;
  let bestDistance = Number.POSITIVE_INFINITY;
  for (const candidate of candidates) {
    const most = Math.max(word.length, candidate.length) / 3;
    // The difference in length is a lower bound on the distance.
    if (Math.abs(word.length - candidate.length) > most) continue;
    // Two swapped letters are one typo, but two edits.
    const distance = editDistance(word, candidate) / (sortLetters(word) === sortLetters(candidate) ? 2 : 1);
    if (distance >= bestDistance || distance > most) continue;
    best = candidate;
    bestDistance = distance;
  }
  return best;
}

function sortLetters(word: string): string {
  return word.split("").toSorted().join("");
}
