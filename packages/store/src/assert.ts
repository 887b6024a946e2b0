// Assertions for internal invariants. They stay enabled in production, to keep bugs out of the replicated
// state.

/**
 * Throws unless `condition` is true. Do not use it to validate external input.
 *
 * @throws {Error} With `message`, which states the invariant.
 */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new Error(`store invariant broken: ${message}`);
}
