// Server
export { createMemoryServer, createServer, EtcdServer, type ServerDeps } from "./server.ts";
export type { StopReason } from "./shutdown.ts";
export { RELEASE, type Release } from "./config.ts";
export type { ServerConfig, ServerOptions } from "./public-config.ts";
export type { MemoryServerConfig } from "./start/in-memory.ts";
export { FEATURE_LEVELS, type FeatureLevel } from "./feature-level.ts";
export { warningsOnly } from "./logger.ts";
export type { LogFields, Logger } from "./logger.ts";
export { systemClock, type Clock } from "./clock.ts";
export { validateRequest } from "./entries/v2/validate-request.ts";
export { waitUntilReady } from "./wait-ready.ts";
export { heapLimitBytes, heapUsageRatio } from "./memory/process-limits.ts";
export type { MemoryAreas } from "./memory/allocation.ts";
export type { MemoryMetrics } from "./memory/budget.ts";
export type { DurationHistogram, PeerMetrics, ServerMetrics } from "./stats/metrics.ts";
export type { PeerLinkStats, SentAppends } from "./stats/metrics.ts";
export { StartError, type ErrorFields, type StartErrorCode } from "./errors.ts";

// Diagnostics
export { Diagnostics, type Check, type CheckPhase } from "./diagnostics/runner.ts";
export type { MemberState } from "./diagnostics/checks.ts";

// Server API
export type {
  RequestContext,
  FollowerStats,
  Member,
  MemberProbeResult,
  MemberErrorCode,
  ReadinessLevel,
  RaftStatus,
  Readiness,
  Result,
  SelfStats,
  Server,
} from "./server-api.ts";
export type { LeaseService, TxnService } from "./propose/txn-api.ts";
export type { TxnCounts } from "./apply/txn-applier.ts";
export type { LocalState, Outage } from "./streams/local-state.ts";
export type { StreamMetrics } from "./streams/metrics.ts";
export type { Maintenance } from "./maintenance/maintenance.ts";
export type { BackupStream } from "./maintenance/backups.ts";
export type { StateComparison } from "./maintenance/state-verifier.ts";
export type { LearnerOptions } from "./cluster/member.ts";
export { MemberError } from "./server-api.ts";
export {
  newRequest,
  REQUEST_METHODS,
  type Request,
  type RequestMethod,
  type Uint64,
} from "./entries/v2/request.ts";

// HTTP API
export { clientHandler, type ClientHandlerDeps } from "./http/client-handler.ts";
export { probeResponse, type ProbeChecks } from "./http/health.ts";
export { requestListener, type RequestListener } from "./http/request-listener.ts";
export { KeyMetrics, type CountedMethod, type KeyMethodMetrics } from "./http/v2/keys/key-metrics.ts";
export type { Console, ConsoleFiles } from "./http/ui/console.ts";
export type { AdminHooks } from "./http/admin-hooks.ts";
export { withBrowserChecks, type BrowserChecks } from "./http/origin-checks.ts";
export { withAuditLog, type AuditLogOptions } from "./http/audit-log.ts";
export { withCors } from "./http/cors.ts";
export type { Bcrypt } from "./auth/passwords.ts";
export { setRootPassword } from "./auth/root-password.ts";
export { listenKv as kvEngine } from "./http/engine/kv/kv.ts";
export { listenNode as nodeEngine } from "./http/engine/node/node.ts";
export { ConnectionLimit } from "./http/engine/connection-limit.ts";
export type { Engine, Listener, ListenOptions } from "./http/engine/engine.ts";

export type { FollowerStatus, MemberStatus } from "./cluster/member-status.ts";

// URL parsing and member IDs, compatible with etcd
export { memberId } from "./cluster/member.ts";
export { validateInitialCluster } from "./start/new-cluster.ts";
export { parseInitialCluster, parseUrls, UrlError } from "./cluster/urls.ts";

// File system
export { nodeFileSystem, type FileSystem } from "@kv/wal";

// Deprecated aliases
export * from "./deprecated.ts";
