/**
 * `@kv/http/internal/runtime`: the scheduler and the helpers that the engines share with the server.
 * It is outside the compatibility policy.
 *
 * @internal
 * @module
 */

export { ChurnMap } from "../../runtime/churn-map.ts";
export {
  clientIdentity,
  noteUncheckedPassword,
  resetConnectionUser,
  setVerifiedUser,
  verifiedUser,
  type Remote,
} from "../../runtime/client-identity.ts";
export { GrpcStatus } from "../../runtime/grpc-codes.ts";
export { decodeInvalidUtf8 } from "../../runtime/invalid-utf8.ts";
export { OverloadedError, REJECTION_HEADER } from "../../runtime/rejection.ts";
export { residentMemoryBytes } from "../../runtime/resident-memory.ts";
export { scheduler } from "../../runtime/scheduler.ts";
export { sharedChunk } from "../../runtime/shared-chunk.ts";
export { chunkBytesOf, startChunk } from "../../runtime/split-chunk.ts";
