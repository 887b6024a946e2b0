// Assertions for internal invariants. They stay enabled in production.

/** @throws {AssertionError} If `condition` is false, which is a bug and fatal. */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AssertionError(message);
}

/** A violated invariant. The message states the invariant. */
class AssertionError extends Error {
  override readonly name = "AssertionError";
}
