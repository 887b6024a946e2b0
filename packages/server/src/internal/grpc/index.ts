/**
 * `@kv/server/internal/grpc`: what kvd needs to stand in for etcd 3, outside the compatibility policy.
 *
 * @internal
 * @module
 */

export { V3_VERSION } from "../../config/config.ts";
export { clientVersionsOf } from "../../http/admin/version.ts";
export { healthResponse, NO_LEADER } from "../../http/admin/health.ts";
export { GrpcCode, grpcFailure, grpcTransport, isGrpcCall } from "@kv/http/internal";
export { isV3Request, v3Unavailable } from "../../http/v3/router.ts";
export { hasWal } from "../../datadir/inspect.ts";
export { findReplacementMarker } from "../../datadir/markers.ts";
export { GRPC_CODE_NAMES, type GrpcMetrics } from "../../stats/grpc-metrics.ts";
export { PROGRESS_INTERVAL_MS } from "../../streams/watch-stream.ts";
