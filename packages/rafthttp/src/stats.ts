// The statistics hooks behind /v2/stats/self and /v2/stats/leader. The server implements them.

import type { NodeId } from "@kv/raft";

/** The channel that carried a message, named as in etcd's metrics. */
export type SendingType = "msgappv2" | "message" | "pipeline";

/** Receives append and probe statistics. The methods must be cheap and must not throw. */
export interface PeerStats {
  /** A MsgApp of `sizeBytes` on the wire is being sent to `to`. */
  sentAppend(to: NodeId, sizeBytes: number): void;
  /** A MsgApp of `sizeBytes` on the wire was received from `from`. */
  receivedAppend(from: NodeId, sizeBytes: number): void;
  /** A MsgApp to `id` was written to the network after `latencyMs`. */
  followerSucceeded(id: NodeId, latencyMs: number, sendingType: SendingType): void;
  /** A MsgApp to `id` could not be sent. */
  followerFailed(id: NodeId, sendingType: SendingType): void;
  /**
   * `id` responded to a periodic probe. `clockDifferenceMs` is positive if its clock is ahead of the local
   * one.
   */
  probed?(id: NodeId, roundTripMs: number, clockDifferenceMs: number): void;
  /** @internal Like `sentAppend`, for any other message. */
  sentOther?(to: NodeId, sizeBytes: number): void;
  /** @internal Like `receivedAppend`, for any other message. */
  receivedOther?(from: NodeId, sizeBytes: number): void;
  /** @internal Like `followerFailed`, for any other message. A leader sends only heartbeats to a peer that is down. */
  failedOther?(to: NodeId): void;
}
