// What a request may write, in the one form from which the admission gate computes its cost.

import { cleanPath } from "@kv/store/internal";
import type { DeleteRangeRequest, StoredValue } from "@kv/store/internal";
import type { Request } from "./v2/request.ts";
import { escapeBytes } from "./write-cost.ts";

/** Stands for the name of an in-order key. No key has index 0. */
const IN_ORDER_SUFFIX = `/${"0".repeat(20)}`;

/**
 * A write to a clean store path. `update` needs an existing key, and `append` always creates one. `may-set` may not be
 * executed, so it earns no credit for a smaller value.
 */
export interface Change {
  readonly op: "set" | "may-set" | "update" | "append" | "delete";
  readonly path: string;
  /** Null for a directory. */
  readonly value: StoredValue | null;
  /** See `escapeBytes`. It is 0 for a binary value, which is measured only if that is needed. */
  readonly escapeBytes: number;
}

/** The writes of one possible outcome of a request. */
export interface Branch {
  readonly changes: readonly Change[];
  readonly deletedRanges?: readonly DeleteRangeRequest[];
}

export function changeOf(
  op: Change["op"],
  path: string,
  value: string | null,
  measured?: Request["measured"],
): Change {
  return {
    op,
    path: op === "append" ? cleanPath(path) + IN_ORDER_SUFFIX : cleanPath(path),
    value,
    escapeBytes: value === null ? 0 : escapeBytes(value, measured),
  };
}
