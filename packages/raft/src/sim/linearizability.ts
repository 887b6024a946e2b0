// Checks linearizability with the Wing and Gong search and Lowe's memoization. Each key is checked
// separately, because a history is linearizable if and only if each object's subhistory is
// (P-compositionality). See raft-tests.md.
//
// The search tries operations in call order. An operation can be next if it was called before the earliest
// return among the unplaced operations. Visited states are skipped.

import type { RegisterOperation } from "./history.ts";
import { SearchState } from "./search-state.ts";

const DEFAULT_STEP_LIMIT = 20_000_000;
/** Replaces all values that no operation observes, because they are interchangeable. */
const UNSEEN = Number.NEGATIVE_INFINITY;

/** The result of a check. `key` is the register that failed or that exceeded the step limit. */
export type Verdict =
  | { readonly kind: "linearizable" }
  | { readonly kind: "not-linearizable"; readonly key: number; readonly stuck: RegisterOperation }
  | { readonly kind: "undecided"; readonly key: number };

/**
 * Searches for a sequential order in which every read sees the latest write, and every operation takes effect
 * between its call and its return. Keys are checked independently.
 *
 * The result is "undecided" if a key needs more than `stepLimit` steps. The default is 20 million.
 */
export function checkLinearizable(
  operations: readonly RegisterOperation[],
  options: { readonly stepLimit?: number } = {},
): Verdict {
  const byKey = new Map<RegisterOperation["key"], RegisterOperation[]>();
  for (const operation of operations) {
    const group = byKey.get(operation.key);
    if (group === undefined) byKey.set(operation.key, [operation]);
    else group.push(operation);
  }
  for (const [key, ofKey] of byKey) {
    const outcome = searchKey(ofKey, options.stepLimit ?? DEFAULT_STEP_LIMIT);
    if (outcome === "undecided") return { kind: "undecided", key };
    if (outcome !== null) return { kind: "not-linearizable", key, stuck: outcome };
  }
  return { kind: "linearizable" };
}

interface Choice {
  readonly position: number;
  readonly valueBefore: number | null;
}

// Returns null if an order exists, otherwise the operation that blocked the longest attempt.
function searchKey(
  operations: readonly RegisterOperation[],
  stepLimit: number,
): RegisterOperation | "undecided" | null {
  const known = operations.filter((one) => one.return !== null).toSorted((a, b) => a.call - b.call);
  // An unanswered read constrains nothing. Other unanswered operations are optional.
  const unknown = operations.filter((one) => one.return === null && one.f !== "read");
  const all = withoutUnseen([...known, ...unknown.toSorted((a, b) => a.call - b.call)]);
  const state = new SearchState(known.length, all.length);
  const choices: Choice[] = [];
  let longest = -1;
  let stuck: RegisterOperation | null = null;
  let candidate = state.base;
  let steps = 0;

  while (state.placedCount < known.length) {
    const deadline = earliestReturn(known, state);
    const next = findNext(all, known.length, state, candidate, deadline);
    steps += next.tried;
    if (steps > stepLimit) return "undecided";
    if (next.position >= 0) {
      choices.push({ position: next.position, valueBefore: next.valueBefore });
      candidate = state.base;
      continue;
    }
    if (state.placedCount > longest) {
      longest = state.placedCount;
      stuck = known[state.base] ?? null;
    }
    const undone = choices.pop();
    if (undone === undefined) return stuck;
    state.remove(undone.position, undone.valueBefore);
    candidate = undone.position + 1;
  }
  return null;
}

/** Replaces written values that no read returns and no cas expects with `UNSEEN`. */
function withoutUnseen(operations: readonly RegisterOperation[]): RegisterOperation[] {
  const seen = new Set<unknown>();
  for (const { f, arg, out } of operations) {
    if (f === "read") seen.add(out);
    else if (arg !== null && typeof arg !== "number") seen.add(arg[0]);
  }
  const normalize = (value: number): number => (seen.has(value) ? value : UNSEEN);
  return operations.map((one) => {
    if (typeof one.arg === "number") return { ...one, arg: normalize(one.arg) };
    return one.arg === null ? one : { ...one, arg: [one.arg[0], normalize(one.arg[1])] };
  });
}

function isUnseen({ f, arg }: RegisterOperation): boolean {
  return f === "write" && arg === UNSEEN;
}

/** Returns the earliest return among unplaced operations. No operation called later can be next. */
function earliestReturn(known: readonly RegisterOperation[], state: SearchState): number {
  let earliest = Number.POSITIVE_INFINITY;
  for (let i = state.base; i < known.length; i++) {
    const { call, return: end } = known[i]!;
    if (call > earliest) break;
    if (!state.has(i) && end !== null && end < earliest) earliest = end;
  }
  return earliest;
}

// Places the first eligible operation at or after `start` that leads to an unvisited state.
function findNext(
  all: readonly RegisterOperation[],
  knownCount: number,
  state: SearchState,
  start: number,
  deadline: number,
): { readonly position: number; readonly valueBefore: number | null; readonly tried: number } {
  const valueBefore = state.value;
  let tried = 1;
  let hasUnseen = all.slice(knownCount, start).some((one, i) => isUnseen(one) && !state.has(knownCount + i));
  for (let i = start; i < all.length; i++) {
    const operation = all[i]!;
    if (operation.call > deadline) {
      if (i >= knownCount) break;
      i = knownCount - 1; // the remaining completed operations were called later
      continue;
    }
    if (state.has(i)) continue;
    // Unanswered writes of unobserved values are interchangeable, so try only the first.
    if (i >= knownCount && isUnseen(operation)) {
      if (hasUnseen) continue;
      hasUnseen = true;
    }
    tried++;
    const after = step(valueBefore, operation);
    if (after === undefined) continue;
    if (state.place(i, after)) return { position: i, valueBefore, tried };
  }
  return { position: -1, valueBefore, tried };
}

/** Returns the register's value after an operation, or undefined if its recorded outcome is impossible. */
function step(value: number | null, { f, arg, out }: RegisterOperation): number | null | undefined {
  if (f === "read") return out === value ? value : undefined;
  if (f === "write") return typeof arg === "number" ? arg : undefined;
  if (arg === null || typeof arg === "number") return undefined;
  const [expected, replacement] = arg;
  // An unanswered operation that has no effect does not need to be placed.
  if (value !== expected) return out === false ? value : undefined;
  return out === false ? undefined : replacement;
}
