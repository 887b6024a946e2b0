/**
 * An HTTP transport for raft messages, compatible with the peer protocol of etcd 2.3.
 *
 * @module @kv/rafthttp
 */

// Transport
export { HttpTransport, type HttpTransportDeps, type HttpTransportOptions } from "./transport.ts";
export type { RaftReceiver } from "./receiver.ts";
export { forwardedProposals, type ForwardedProposalsDeps } from "./forwarded-proposals.ts";
export type { PeerProtocol } from "./capabilities.ts";
export type { PeerStats, SendingType } from "./stats.ts";
export { peerConnector, type PeerTls, type PeerTlsSource } from "./dispatcher.ts";
export type { PeerHttpClient, PeerNetwork, PeerRequest, PeerResponse } from "./network.ts";
export { systemHosts, type Hosts } from "./dns-cache.ts";
export { checkServerIdentity } from "./tls-identity.ts";
export { systemClock, type Clock } from "./clock.ts";
export { WarningLimiter, type LogFields, type Logger } from "./log.ts";
export { TransportError, type TransportErrorCode } from "./errors.ts";

// Peer queries and their encodings
export {
  fetchMembers,
  fetchLogDigest,
  fetchPeerRoute,
  fetchStateHash,
  fetchStatus,
  fetchVersion,
  type FetchOptions,
  type RemoteCluster,
  type RemoteVersions,
} from "./peer-client.ts";
export { encodeMembersJson, type MemberInfo } from "./members-json.ts";
export { compareMinorVersions, parseVersion, type Version } from "./versions.ts";
export { parsePeerUrl } from "./url-picker.ts";

// HTTP handler interface
export {
  HttpBodyError,
  type HttpHandler,
  type HttpHeaders,
  type HttpRequest,
  type HttpResponse,
} from "./http.ts";
