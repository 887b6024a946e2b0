// Sends raft messages between the members of a cluster over HTTP, using the peer protocol of etcd 2.3.
//
//   send ─► Peer ─┬─ append stream ──┐            ┌─► handler  POST /raft ──┐
//                 ├─ message stream ─┼── network ─┤                         ├─► deliver ─► RaftReceiver
//                 └─ POST /raft ─────┘            └─► StreamReader ─────────┘
//
// A sender must never contradict committed entries, or send a commit index above the follower's match index,
// because etcd 2.3 panics on both.

import { MessageType, NONE, type Message, type NodeId } from "@kv/raft";
import type { PeerProtocol } from "./capabilities.ts";
import type { Clock } from "./clock.ts";
import { requestHeaders, type TransportContext } from "./context.ts";
import type { PeerTlsSource } from "./dispatcher.ts";
import { TransportError } from "./errors.ts";
import { raftHandler } from "./handler.ts";
import type { HttpHandler } from "./http.ts";
import { WarningLimiter, type Logger } from "./log.ts";
import { systemNetwork, type PeerHttpClient, type PeerNetwork } from "./network.ts";
import { Peer } from "./peer.ts";
import type { RaftReceiver } from "./receiver.ts";
import { Remote } from "./remote.ts";
import type { PeerStats } from "./stats.ts";
import { parseVersion } from "./versions.ts";

/** As in etcd: 1 s plus a fifth of the default election timeout. */
const DIAL_TIMEOUT_MS = 1_200;
/** Caps the remotes that unknown members can register through a header. It is ample for a large cluster. */
const REMOTE_LIMIT = 64;

/** The local member's identity and connection settings. */
export interface HttpTransportOptions {
  readonly id: NodeId;
  readonly clusterId: NodeId;
  /** This member's advertised peer URLs. They are read for each request, so a getter can change them. */
  readonly peerUrls: readonly string[];
  /** The server version to announce, for example `2.3.8`. */
  readonly version: string;
  /** The lowest cluster version that this member supports, for example `2.2.0`. */
  readonly minClusterVersion: string;
  /** TLS settings for https peers. Default: Node's default CAs and no client certificate. */
  readonly tls?: PeerTlsSource | null;
  /** The TCP connect timeout. Default: 1200 ms. */
  readonly dialTimeoutMs?: number;
}

/** The transport's dependencies. */
export interface HttpTransportDeps {
  readonly receiver: RaftReceiver;
  readonly stats: PeerStats;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Default: the operating system's network. */
  readonly network?: PeerNetwork | null;
}

/**
 * The raft transport of one member.
 *
 * Each peer has two streams in each direction and at most four concurrent POSTs. A stream queues 4096
 * messages and a pipeline 64. Messages beyond that are dropped and reported.
 */
export class HttpTransport implements AsyncDisposable {
  /**
   * The handler to mount on the peer listeners. It serves /raft and the paths below, and returns 404
   * otherwise.
   */
  readonly handler: HttpHandler;

  readonly #context: TransportContext;
  readonly #dispatcher: PeerHttpClient;
  readonly #peers = new Map<NodeId, Peer>();
  readonly #remotes = new Map<NodeId, Remote>();
  readonly #warnings: WarningLimiter;
  #closing: Promise<void> | null = null;
  #featureLevel = 0;

  /** @throws {TransportError} E_VERSION */
  constructor(options: HttpTransportOptions, deps: HttpTransportDeps) {
    const { id, clusterId } = options;
    const versions = { server: options.version, minCluster: options.minClusterVersion };
    const isAmongEtcd3 = parseVersion(versions.server).major >= 3;
    parseVersion(versions.minCluster);
    this.#dispatcher = (deps.network ?? systemNetwork).createClient({
      dialTimeoutMs: options.dialTimeoutMs ?? DIAL_TIMEOUT_MS,
      tls: options.tls ?? null,
    });
    const featureLevel = (): number => this.#featureLevel;
    this.#context = {
      id,
      clusterId,
      versions,
      featureLevel,
      isAmongEtcd3,
      receiver: deps.receiver,
      stats: deps.stats,
      clock: deps.clock,
      logger: deps.logger,
      dispatcher: this.#dispatcher,
      headers: requestHeaders({ id, clusterId, versions, featureLevel, peerUrls: () => options.peerUrls }),
    };
    const directory = {
      peer: (peerId: NodeId) => this.#peers.get(peerId) ?? null,
      remote: (remoteId: NodeId) => this.#remotes.get(remoteId) ?? null,
      addRemote: (remoteId: NodeId, urls: readonly string[]) => this.#addUnknown(remoteId, urls),
    };
    this.#warnings = new WarningLimiter(deps.logger, deps.clock);
    this.handler = raftHandler({ ...this.#context, directory, warnings: this.#warnings });
  }

  /**
   * Queues messages for sending. It never blocks or throws.
   *
   * A message without a known recipient is dropped, and reported only if it is a snapshot. A message is
   * dropped and reported if its queue is full, or if it is kv-only and the peer has no kv message stream
   * open.
   */
  send(messages: readonly Message[]): void {
    if (this.#closing !== null) return;
    for (let i = 0; i < messages.length; i++) {
      const message = messages[i]!;
      if (message.to === NONE) continue;
      const target = this.#peers.get(message.to) ?? this.#remotes.get(message.to);
      if (target !== undefined) target.send(message);
      else this.#dropped(message);
    }
  }

  /**
   * Handles a message to an unknown member. A dropped vote request warns, because it can prevent an election.
   */
  #dropped({ to, type }: Message): void {
    if (type === MessageType.Vote || type === MessageType.PreVote) {
      this.#warnings.warn("dropped vote request to an unknown member", {
        code: "unknown-vote-recipient",
        to,
      });
    } else this.#context.logger.debug("message to an unknown member was dropped", { to });
    if (type === MessageType.Snap) this.#context.receiver.reportSnapshot(to, false);
  }

  /**
   * Adds a peer and starts dialling it. Does nothing if it is already a peer.
   *
   * @throws {TransportError} E_URL, or E_CLOSED after `close`.
   */
  addPeer(id: NodeId, urls: readonly string[]): void {
    this.#assertOpen();
    if (id === this.#context.id || this.#peers.has(id)) return;
    this.#peers.set(id, new Peer(this.#context, id, urls));
    this.#context.logger.info("added peer", { peer: id });
  }

  /**
   * Changes a peer's URLs for new connections. Open streams are kept. Does nothing if `id` is not a peer.
   *
   * @throws {TransportError} E_URL
   */
  updatePeer(id: NodeId, urls: readonly string[]): void {
    this.#peers.get(id)?.update(urls);
  }

  /** Removes a peer or remote and closes its connections. A snapshot in flight is reported as lost. */
  removePeer(id: NodeId): void {
    const remote = this.#remotes.get(id);
    const peer = this.#peers.get(id);
    remote?.stop();
    peer?.stop();
    this.#remotes.delete(id);
    this.#peers.delete(id);
    if (peer !== undefined) this.#context.logger.info("removed peer", { peer: id });
    // The member may be added again, and raft sends it nothing until the snapshot's outcome is reported.
    if (remote?.hasSnapshot === true || peer?.hasSnapshot === true)
      this.#context.receiver.reportSnapshot(id, false);
  }

  /**
   * Adds a remote: a member that is not a peer yet and is reached only by POST. A peer with the same ID,
   * added before or after, takes precedence.
   *
   * @throws {TransportError} E_URL, or E_CLOSED after `close`.
   */
  addRemote(id: NodeId, urls: readonly string[]): void {
    this.#assertOpen();
    if (id === this.#context.id || this.#peers.has(id) || this.#remotes.has(id)) return;
    this.#remotes.set(id, new Remote(this.#context, id, urls));
  }

  /** Returns the `clock.now()` at which a peer became active, or null if it is inactive or not a peer. */
  activeSince(id: NodeId): number | null {
    return this.#peers.get(id)?.activeSince ?? null;
  }

  /** Returns the `clock.now()` at which a peer became inactive, or null if it is active or never was. */
  inactiveSince(id: NodeId): number | null {
    return this.#peers.get(id)?.inactiveSince ?? null;
  }

  /** Returns a peer's last known protocol, or null before first contact or if `id` is not a peer. */
  dialect(id: NodeId): PeerProtocol | null {
    return this.#peers.get(id)?.dialect ?? null;
  }

  /**
   * Permanently stops exchanging messages with peers that do not support a feature level. Their streams are
   * closed, and requests in both directions get status 412.
   */
  requireFeatureLevel(level: number): void {
    this.#featureLevel = Math.max(this.#featureLevel, level);
    for (const peer of this.#peers.values()) peer.disconnectIfBelow(level);
  }

  /** Returns the highest feature level that a peer supports, or null if it is not connected. */
  maxFeatureLevel(id: NodeId): number | null {
    return this.#peers.get(id)?.maxFeatureLevel ?? null;
  }

  /**
   * Returns the protocol of a remote that is not a peer, such as a leader that joined while this member was
   * down.
   */
  remoteDialect(id: NodeId): PeerProtocol | null {
    return this.#peers.has(id) ? null : (this.#remotes.get(id)?.dialect ?? null);
  }

  /**
   * Whether a peer has opened a message stream that can carry kv-only messages, such as pre-votes. False if
   * `id` is not a peer.
   */
  canReceivePreVote(id: NodeId): boolean {
    return this.#peers.get(id)?.canReceivePreVote ?? false;
  }

  /** @internal Whether a peer responds, but does not know this member. It stays inactive until it accepts a POST. */
  isUnknownTo(id: NodeId): boolean {
    return this.#peers.get(id)?.isUnknownToPeer ?? false;
  }

  /**
   * Counts messages to a peer that were dropped for a full queue or lack of a safe connection. 0 for a
   * non-peer.
   */
  droppedCount(id: NodeId): number {
    return this.#peers.get(id)?.droppedCount ?? 0;
  }

  /** Closes all streams and requests, and resolves when the outgoing connections are closed. Idempotent. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(): Promise<void> {
    for (const peer of this.#peers.values()) peer.stop();
    for (const remote of this.#remotes.values()) remote.stop();
    this.#peers.clear();
    this.#remotes.clear();
    await this.#dispatcher.destroy();
  }

  // Registers an unknown member that sent its URLs with a stream request. Its membership is newer than ours.
  #addUnknown(id: NodeId, urls: readonly string[]): void {
    if (this.#closing !== null || this.#remotes.size >= REMOTE_LIMIT) return;
    try {
      this.addRemote(id, urls);
    } catch (error) {
      if (!(error instanceof TransportError && error.code === "E_URL")) throw error;
      this.#context.logger.debug("unknown member sent invalid URLs", { from: id });
    }
  }

  #assertOpen(): void {
    if (this.#closing !== null) throw new TransportError("E_CLOSED", "the transport is closed");
  }
}
