// Server
export { createMemoryServer, createServer, EtcdServer } from "./server.ts";
export type { ServerDeps } from "./member/server-deps.ts";
export type { StopReason } from "./member/shutdown.ts";
export type { ServerConfig, ServerOptions } from "./config/config.ts";
export type { MemoryServerConfig } from "./start/in-memory.ts";
export { warningsOnly } from "@kv/http";
export type { LogFields, Logger } from "@kv/http";
export { systemClock, type Clock } from "./runtime/clock.ts";
export { waitUntilReady } from "./api/wait-ready.ts";
export type { MemoryAreas, MemoryMetrics } from "./memory/budget.ts";
export type { DurationHistogram, PeerMetrics, ServerMetrics } from "./stats/metrics.ts";
export type { PeerLinkStats, SentAppends } from "./stats/metrics.ts";
export { StartError, type ErrorFields, type StartErrorCode } from "./errors/fatal-errors.ts";

// Diagnostics
export type { Check, CheckPhase } from "./diagnostics/runner.ts";
export type { MemberState } from "./diagnostics/checks.ts";

// Server API
export type {
  AddMemberOptions,
  ConfirmAccess,
  MemberChangeOptions,
  RequestContext,
  FollowerStats,
  Member,
  MemberProbeResult,
  MemberErrorCode,
  ReadinessLevel,
  RaftStatus,
  Readiness,
  SelfStats,
  Server,
  BaseServer,
  MemberServer,
  GatewayServer,
} from "./api/server-api.ts";
export type { Result } from "./entries/v2/result.ts";
export type { LeaseService, TxnService } from "./api/txn-api.ts";
export type { TxnCounts } from "./stats/metrics.ts";
export type { LocalState, Outage } from "./api/local-state.ts";
export type { StreamMetrics } from "./streams/metrics.ts";
export type { Maintenance, BackupStream, StateComparison, LearnerOptions } from "./api/maintenance-api.ts";
export { MemberError } from "./api/server-api.ts";
export { UrlError } from "./cluster/urls.ts";
export {
  newRequest,
  REQUEST_METHODS,
  type Request,
  type RequestMethod,
  type Uint64,
} from "./entries/v2/request.ts";

// HTTP API
export { clientHandler, type ClientHandlerDeps } from "./http/client-handler.ts";
export { requestListener, type RequestListener } from "./member/request-listener.ts";
export { KeyMetrics, type CountedMethod, type KeyMethodMetrics } from "./http/v2/keys/key-metrics.ts";
export type { Console, ConsoleFiles } from "./http/ui/console.ts";
export type { AdminHooks } from "./http/admin/admin-hooks.ts";
export { withBrowserChecks, type BrowserChecks } from "./http/middleware/origin-checks.ts";
export { withCors } from "./http/middleware/cors.ts";
export { ConnectionLimit, kvEngine, nodeEngine } from "@kv/http";
export type { Engine, Listener, ListenOptions } from "@kv/http";

export type { FollowerStatus, MemberStatus } from "./api/status-api.ts";

// File system
export { nodeFileSystem, type FileSystem } from "@kv/wal";
