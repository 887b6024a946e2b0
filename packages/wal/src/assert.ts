// Assertions for internal invariants and caller preconditions. Data read from disk is validated instead.

import { WalError } from "./errors.ts";

/**
 * Throws unless `condition` is true. `message` states the invariant.
 *
 * @throws {WalError} `E_ASSERT`
 */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new WalError("E_ASSERT", `assertion failed: ${message}`);
}

/**
 * Rejects strings and wider typed arrays, which would be written as different bytes.
 *
 * @throws {WalError} `E_ASSERT`
 */
export function assertBytes(data: Uint8Array): void {
  assert(data.BYTES_PER_ELEMENT === 1, "data is a Uint8Array");
}
