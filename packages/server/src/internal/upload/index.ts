/**
 * `@kv/server/internal/upload`: the upload budget for kvd's proxy, outside the compatibility policy.
 *
 * @internal
 * @module
 */

export { withRejection } from "../../errors/rejection.ts";
export { isBudgeted, Upload } from "@kv/http/internal";
