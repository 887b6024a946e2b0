// Minimizes a failing plan for as long as it violates the same invariant.

import { minimize } from "./minimize.ts";
import { simulate, type SimulationOptions, type SimulationResult } from "./simulation.ts";

const DEFAULT_RUN_LIMIT = 1_500;

/** The shortest failing plan found. Pass `keep` to `simulate` to reproduce it. */
export interface Shrunk {
  readonly keep: readonly number[];
  readonly result: SimulationResult;
}

/**
 * Shrinks the plan of a failed simulation. `options` must be the options that it ran with.
 *
 * @param runLimit the maximum number of simulations to run.
 */
export async function shrink(
  options: SimulationOptions,
  failed: SimulationResult,
  runLimit: number = DEFAULT_RUN_LIMIT,
): Promise<Shrunk> {
  const invariant = failed.violation?.invariant ?? null;
  let best: Shrunk = { keep: numbersOf(failed), result: failed };
  if (invariant === null) return best;
  const stillFails = async (keep: readonly number[]): Promise<boolean> => {
    const result = await simulate({ ...options, keep });
    if (result.violation?.invariant !== invariant) return false;
    best = { keep, result };
    return true;
  };
  await minimize(best.keep, stillFails, runLimit);
  return best;
}

// Actions scheduled after the violation cannot have caused it.
function numbersOf({ actions, violation }: SimulationResult): number[] {
  const endMs = violation?.timeMs ?? Number.POSITIVE_INFINITY;
  return actions.filter(({ atMs }) => atMs <= endMs).map(({ number }) => number);
}
