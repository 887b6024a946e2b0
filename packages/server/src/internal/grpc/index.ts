/**
 * `@kv/server/internal/grpc`: the gRPC transport of kvd's client listeners, outside the compatibility policy.
 *
 * @internal
 * @module
 */

export { GrpcCode, grpcFailure } from "../../http/engine/http2/grpc-status.ts";
export { grpcTransport } from "../../http/engine/http2/http2-connection.ts";
export { isGrpcCall } from "../../http/engine/http2/stream-request.ts";
export { isV3Request, v3Unavailable } from "../../http/v3/router.ts";
