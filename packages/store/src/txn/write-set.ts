// Detects overlapping writes in a transaction. Hot path.

import type { TxnWrite } from "./transaction.ts";

/** The paths that a transaction has written so far. */
export class WriteSet {
  /** The paths of all writes except recursive deletes. No later write may be at or below them. */
  readonly #written = new Set<string>();
  /** The ancestors of all writes. No later write may be at them. The root is read-only anyway. */
  readonly #ancestors = new Set<string>();

  /**
   * Adds a write at a clean path. Returns false if the path equals an earlier one or lies above or below it, unless
   * the earlier write is a recursive delete at or above the path. After that, the set must not be used.
   */
  add(path: string, { op, recursive }: Pick<TxnWrite, "op" | "recursive">): boolean {
    if (this.#written.has(path) || this.#ancestors.has(path)) return false;
    for (let end = path.lastIndexOf("/"); end > 0; end = path.lastIndexOf("/", end - 1)) {
      const ancestor = path.slice(0, end);
      if (this.#ancestors.has(ancestor)) break; // an earlier write has checked the rest
      if (this.#written.has(ancestor)) return false;
      this.#ancestors.add(ancestor);
    }
    if (op !== "delete" || !recursive) this.#written.add(path);
    return true;
  }
}
