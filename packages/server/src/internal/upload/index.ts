// `@kv/server/internal/upload`: the upload budget for kvd's proxy, outside the compatibility policy.

export { withRejection } from "../../errors/rejection.ts";
export { isBudgeted, Upload } from "../../http/upload.ts";
