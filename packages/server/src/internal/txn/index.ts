/**
 * `@kv/server/internal/txn`: what the gateway needs to validate and reject transactions as a member does.
 *
 * @internal
 * @module
 */

export { checkTxnLimits } from "../../entries/txn/txn-limits.ts";
export { KvError, KvErrorCode } from "../../errors/kv-error.ts";
