/**
 * `@kv/rafthttp/internal`: peer queries and helpers for kv's own packages, outside the compatibility policy.
 *
 * @internal
 * @module
 */

export { peerConnector } from "../dispatcher.ts";
export { DivergenceGuard, isOutvoted, type Comparison } from "../divergence-guard.ts";
export { systemHosts } from "../dns-cache.ts";
export { forwardedProposals } from "../forwarded-proposals.ts";
export { WarningLimiter } from "../log.ts";
export { MessageGate } from "../message-gate.ts";
export {
  fetchLogDigest,
  fetchMembers,
  fetchPeerRoute,
  fetchStateHash,
  fetchStatus,
  fetchVersion,
  type FetchOptions,
  type RemoteCluster,
  type RemoteVersions,
} from "../peer-client.ts";
export { compareMinorVersions, parseVersion, type Version } from "../versions.ts";
