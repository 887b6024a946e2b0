/**
 * `@kv/http/internal`: the parts of the engines that the handlers use.
 * It is outside the compatibility policy.
 *
 * @internal
 * @module
 */

export { probeWhenIdle } from "../engine/bind.ts";
export { hasHost, hostCheck, listensOnLoopback, UNKNOWN_HOST } from "../engine/host-check.ts";
export { responseShareBytes } from "../engine/http2/call-queues.ts";
export { GRPC_TYPE, GrpcCode, grpcFailure, statusFields } from "../engine/http2/grpc-status.ts";
export { grpcTransport } from "../engine/http2/http2-connection.ts";
export { FREE_RESPONSE_BYTES } from "../engine/http2/limits.ts";
export { isGrpcCall } from "../engine/http2/stream-request.ts";
export { joinTemporarily } from "../engine/kv/body-text.ts";
export { BUDGETED_BODY_BYTES } from "../engine/limits.ts";
export { Connections } from "../engine/node/connections.ts";
export { mayHaveBody } from "../engine/node/node-request.ts";
export { NodeFront } from "../engine/node/node.ts";
export { discard, isStream, sizeOf, type ReaderOutput, type WholeBody } from "../engine/response-body.ts";
export { isBudgeted, mayBeLarge, Upload } from "../engine/upload.ts";
export { decodeInto, findBadEscape, isPlain, PERCENT } from "../engine/url-escapes.ts";
