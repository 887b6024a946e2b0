/**
 * `@kv/server/internal/txn`: the limits and errors of transactions, for the gateway and kvctl.
 *
 * @internal
 * @module
 */

export { checkTxnLimits } from "../../entries/txn/txn-limits.ts";
export { RECURSIVE_DELETES_MAX, TXN_ITEMS_MAX, TXN_MAX_BYTES } from "../../entries/txn/txn-size.ts";
export { KvError, KvErrorCode } from "../../errors/kv-error.ts";
export { KEY_TTL_MAX } from "../../entries/txn/txn-request.ts";
