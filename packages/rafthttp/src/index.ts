/**
 * An HTTP transport for raft messages, compatible with the peer protocol of etcd 2.3.
 *
 * @module @kv/rafthttp
 */

// Transport
export { HttpTransport, type HttpTransportDeps, type HttpTransportOptions } from "./transport.ts";
export type { RaftReceiver } from "./receiver.ts";
export type { PeerProtocol } from "./capabilities.ts";
export type { PeerStats, SendingType } from "./stats.ts";
export type { PeerTls, PeerTlsSource } from "./dispatcher.ts";
export type { PeerHttpClient, PeerNetwork, PeerRequest, PeerResponse } from "./network.ts";
export { systemClock, type Clock } from "./clock.ts";
export type { LogFields, Logger } from "./log.ts";
export { TransportError, type TransportErrorCode } from "./errors.ts";

// Peer URLs
export { parsePeerUrl } from "./url-picker.ts";

// HTTP handler interface
export {
  HttpBodyError,
  type HttpHandler,
  type HttpHeaders,
  type HttpRequest,
  type HttpResponse,
} from "./http.ts";
