/**
 * `@kv/client/internal`: the client's error rules for kvctl, outside the compatibility policy.
 *
 * @internal
 * @module
 */

export { isCode } from "../errors.ts";
export { isRetryable, isTimeout } from "../transport/retry.ts";
