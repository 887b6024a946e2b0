// Client histories, the input of the linearizability checker.

/** The type of a register operation. */
export type RegisterFunction = "read" | "write" | "cas";

/**
 * One client operation on one register.
 *
 * `call` and `return` are unique positions in the global order of calls and returns. If the client got no
 * response, `return` is null, and the operation may take effect at any time after `call`, or never.
 */
export interface RegisterOperation {
  readonly client: number;
  readonly key: number;
  readonly f: RegisterFunction;
  /** Null for a read, the value for a write, and [expected, replacement] for a cas. */
  readonly arg: null | number | readonly [number | null, number];
  readonly call: number;
  readonly return: number | null;
  /**
   * The value read (null if unset), true for a write, whether a cas matched, or "unknown" without a response.
   */
  readonly out: number | boolean | null | "unknown";
}
