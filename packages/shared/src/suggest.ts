// Suggests corrections for mistyped commands, flags and settings.

import editDistance from "leven";

/**
 * Returns the first closest candidate, or null if all need more than one edit per three characters. Case and the
 * difference between `_` and `-` do not count.
 */
export function nearest(typed: string, candidates: readonly string[]): string | null {
  const word = normalize(typed);
  let best: string | null = null;
  let bestDistance = Number.POSITIVE_INFINITY;
  for (const candidate of candidates) {
    const most = Math.max(word.length, candidate.length) / 3;
    // The difference in length is a lower bound on the distance.
    if (Math.abs(word.length - candidate.length) > most) continue;
    // Two swapped letters are one typo, but two edits.
    const known = normalize(candidate);
    const distance = editDistance(word, known) / (sortLetters(word) === sortLetters(known) ? 2 : 1);
    if (distance >= bestDistance || distance > most) continue;
    best = candidate;
    bestDistance = distance;
  }
  return best;
}

function normalize(word: string): string {
  return word.replaceAll("_", "-").toLowerCase();
}

function sortLetters(word: string): string {
  return word.split("").toSorted().join("");
}
