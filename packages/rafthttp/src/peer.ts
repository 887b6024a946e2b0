// The connections to one peer. It dials two streams, serves two streams and picks a channel for each message.
//
//   we dial     GET /raft/stream/{msgapp,message}/<us>     readers: messages from the peer
//   peer dials  GET /raft/stream/{msgapp,message}/<peer>   writers: messages to the peer
//   fallback    POST /raft                                 pipeline
//
// A kv-only message is sent on the message stream if that stream's request had the capability header.
// Otherwise it is dropped.

import { isKnownToEtcd2, MessageType, type Message, type NodeId } from "@kv/raft";
import { Capabilities, type PeerProtocol } from "./capabilities.ts";
import type { TransportContext } from "./context.ts";
import type { StreamKind } from "./frames.ts";
import { MessageEncoder } from "./frames-message.ts";
import { MsgappV2Encoder } from "./frames-msgappv2.ts";
import { PeerStreams } from "./peer-streams.ts";
import { WarningLimiter } from "./log.ts";
import { isOtherLog, LOG_ID_MISMATCH } from "./log-id.ts";
import { PeerStatus } from "./peer-status.ts";
import { Pipeline } from "./pipeline.ts";
import { Prober } from "./probing.ts";
import { DuplicateMemberDetector } from "./duplicate-member.ts";
import { notifyPost, reportLost, returnProposal } from "./receiver.ts";
import { STREAM_READ_TIMEOUT_MS, StreamReader } from "./stream-reader.ts";
import { PEER_LEFT, StreamWriter } from "./stream-writer.ts";
import { UrlPicker } from "./url-picker.ts";

/** How long to wait for the peer to reopen a stream. It redials after 100 ms, or later if it is busy. */
const REOPENED_WITHIN_MS = 2_000;

const STREAM_LOST = "the peer is not receiving the stream";

/** The sender of a stream request. */
interface Dialler {
  /** The process ID header, or "" if it is absent. */
  readonly process: string;
  readonly maxFeatureLevel: number;
  readonly logId?: string | undefined;
  readonly address: string;
}

/** Another member of the cluster. Its connections are maintained from construction until `stop`. */
export class Peer {
  readonly id: NodeId;
  readonly #context: TransportContext;
  readonly #picker: UrlPicker;
  readonly #status: PeerStatus;
  readonly #warnings: WarningLimiter;
  readonly #pipeline: Pipeline;
  readonly #readers: readonly [msgapp: StreamReader, message: StreamReader];
  readonly #prober: Prober;
  #msgappWriter: StreamWriter | null = null;
  #messageWriter: StreamWriter | null = null;
  /** Whether the request for the current message stream had the capability header. */
  #isMessageWriterForKv = false;
  readonly #capabilities: Capabilities;
  readonly #streams: PeerStreams;
  readonly #processes = new DuplicateMemberDetector();
  #streamlessSince: number;
  #attachedAt = 0;
  #droppedCount = 0;
  #maxFeatureLevel = 0;
  /** The log ID of the latest stream request, and the process ID of the latest POST. */
  #logId: string | undefined;
  #poster: string | null = null;
  #isStopped = false;

  /** @throws {TransportError} E_URL */
  constructor(context: TransportContext, id: NodeId, urls: readonly string[]) {
    this.id = id;
    this.#context = context;
    this.#streamlessSince = context.clock.now();
    this.#picker = new UrlPicker(urls);
    this.#status = new PeerStatus(id, context.clock, context.logger);
    this.#warnings = new WarningLimiter(context.logger, context.clock);
    this.#capabilities = new Capabilities((dialect) => {
      if (!this.#isStopped) context.receiver.peerDialect(id, dialect);
    });
    this.#streams = new PeerStreams(() => {
      if (!this.#isStopped) context.receiver.processEnded?.(id);
    });
    const target = {
      id,
      picker: this.#picker,
      status: this.#status,
      warnings: this.#warnings,
      capabilities: this.#capabilities,
      streams: this.#streams,
      onStreamLost: () => this.#abandonWriters(),
      onProcess: (process: string) => this.#pipeline.observeProcess(process),
    };
    this.#pipeline = new Pipeline(context, target);
    this.#readers = [
      new StreamReader(context, target, "msgapp"),
      new StreamReader(context, target, "message"),
    ];
    this.#prober = new Prober(context, { id, picker: new UrlPicker(urls), warnings: this.#warnings });
    for (const reader of this.#readers) reader.dial();
    this.#prober.start();
  }

  /** The `clock.now()` at which the peer became active, or null while it is inactive. */
  get activeSince(): number | null {
    return this.#status.activeSince;
  }

  /** The `clock.now()` at which the peer became inactive, or null if it is active or never was. */
  get inactiveSince(): number | null {
    return this.activeSince === null ? this.#status.deactivatedAt : null;
  }

  /** The peer's protocol, or null before first contact. */
  get dialect(): PeerProtocol | null {
    return this.#capabilities.dialect;
  }

  /** Whether a stream is open that can carry kv-only messages. */
  get canReceivePreVote(): boolean {
    return this.#messageWriter !== null && this.#isMessageWriterForKv;
  }

  /** Whether the peer responds, but does not know this member. */
  get isUnknownToPeer(): boolean {
    return this.#readers.some((reader) => reader.isUnknownToPeer);
  }

  /** The highest feature level that the peer supports, or null unless it is active and has a stream open. */
  get maxFeatureLevel(): number | null {
    return this.#messageWriter === null || this.activeSince === null ? null : this.#maxFeatureLevel;
  }

  /** Records the protocol of a request from the peer. */
  observe(dialect: PeerProtocol): void {
    this.#capabilities.observe(dialect);
  }

  /** Records the process ID of a POST, and reports whether it differs from that of the previous one. */
  isNewPoster(process: string): boolean {
    const isNew = process !== this.#poster;
    this.#poster = process;
    this.#pipeline.observeProcess(process);
    return isNew;
  }

  /** Records the sender of a stream request, and warns if two processes run as this peer. */
  dialled({ process, maxFeatureLevel, logId, address }: Dialler): void {
    this.#pipeline.observeProcess(process);
    this.#logId = logId;
    this.#maxFeatureLevel = maxFeatureLevel;
    const otherAddress = this.#processes.observe(process, address);
    if (otherAddress === null) return;
    this.#warnings.warn("two processes are using the same member ID", {
      code: "duplicate-peer-process",
      peer: this.id,
      address,
      otherAddress,
    });
  }

  /**
   * The number of messages dropped because a queue was full or no open connection could safely carry them.
   */
  get droppedCount(): number {
    return this.#droppedCount;
  }

  /** Whether a snapshot to the peer is queued or in flight. */
  get hasSnapshot(): boolean {
    return this.#pipeline.hasSnapshot;
  }

  /** Queues a message on the best available channel, or drops it and reports the loss. */
  send(message: Message): void {
    // This member may have learned its log ID since it accepted the streams.
    if (isOtherLog(this.#context.receiver, this.#logId)) {
      this.#msgappWriter?.end(LOG_ID_MISMATCH);
      this.#messageWriter?.end(LOG_ID_MISMATCH);
    }
    const channel = this.#channelOf(message);
    if (!isKnownToEtcd2(message.type) && !this.canReceivePreVote) {
      this.#droppedCount++;
      this.#context.receiver.reportUnreachable(this.id);
      return;
    }
    if (message.type === MessageType.Snap && this.#context.isAmongEtcd3 && this.dialect !== "kv") {
      this.#droppedCount++;
      this.#warnings.warn("cannot send a snapshot to an etcd 3 member", {
        code: "etcd3-snapshot-unsupported",
        peer: this.id,
      });
      reportLost(this.#context, this.id, message, channel.sendingType);
      return;
    }
    if (channel === this.#pipeline) {
      if (this.#mayReopen() && returnProposal(this.#context, message)) return;
      notifyPost(this.#context, message);
    }
    if (channel.send(message)) return;
    this.#droppedCount++;
    returnProposal(this.#context, message);
    this.#warnings.warn("dropped message because the send queue is full", {
      code: "peer-queue-full",
      peer: this.id,
    });
    reportLost(this.#context, this.id, message, channel.sendingType);
  }

  /**
   * Attaches a stream that the peer has requested, and closes the previous one of the same kind. `dialect` is
   * the protocol that the request announced.
   *
   * @returns The response body for the peer's request.
   */
  attach(kind: StreamKind, dialect: PeerProtocol, signal: AbortSignal): StreamWriter {
    const isStreamLost = (): boolean => dialect === "kv" && !this.#readers[1].isOpen;
    const encoder = kind === "msgapp" ? new MsgappV2Encoder() : new MessageEncoder(isStreamLost);
    this.#attachedAt = this.#context.clock.now();
    const writer = new StreamWriter(this.#context, this.id, encoder, this.#onWriterEnded);
    const older = kind === "msgapp" ? this.#msgappWriter : this.#messageWriter;
    if (kind === "msgapp") {
      this.#msgappWriter = writer;
    } else {
      this.#messageWriter = writer;
      this.#isMessageWriterForKv = dialect === "kv";
    }
    this.#streams.opened(writer);
    older?.end(null);
    this.#capabilities.opened(writer, dialect);
    if (this.#isStopped) writer.end(null);
    else if (signal.aborted) writer.end(PEER_LEFT);
    else this.#status.activate();
    signal.addEventListener("abort", () => writer.end(PEER_LEFT), { once: true });
    if (kind === "message" && this.#messageWriter === writer) this.#context.receiver.streamOpened?.(this.id);
    return writer;
  }

  /**
   * Replaces the peer's URLs.
   *
   * @throws {TransportError} E_URL, in which case nothing changes.
   */
  update(urls: readonly string[]): void {
    this.#picker.update(urls);
    this.#prober.update(urls);
  }

  /** Closes the streams in both directions, unless the peer has announced the feature level. */
  disconnectIfBelow(level: number): void {
    if (this.#maxFeatureLevel >= level) return;
    for (const reader of this.#readers) reader.reconnect();
    this.#msgappWriter?.end(null);
    this.#messageWriter?.end(null);
  }

  /** Closes all connections immediately and drops queued messages. */
  stop(): void {
    this.#isStopped = true;
    for (const reader of this.#readers) reader.stop();
    this.#msgappWriter?.end(null);
    this.#messageWriter?.end(null);
    this.#pipeline.stop();
    this.#prober.stop();
  }

  /**
   * Falls back to the pipeline because the peer is not receiving our streams. If a firewall drops packets,
   * writes keep succeeding until the socket buffer is full, which takes minutes.
   */
  #abandonWriters(): void {
    // The peer needs a read timeout to notice a loss, so it cannot be reporting a newer stream.
    if (this.#context.clock.now() - this.#attachedAt < STREAM_READ_TIMEOUT_MS) return;
    this.#msgappWriter?.end(STREAM_LOST);
    this.#messageWriter?.end(STREAM_LOST);
    this.#streamlessSince = Number.NEGATIVE_INFINITY;
  }

  /** Whether the peer may still redial soon. A peer that cannot reach us never does. */
  #mayReopen(): boolean {
    return this.#context.clock.now() - this.#streamlessSince < REOPENED_WITHIN_MS;
  }

  #channelOf(message: Message): StreamWriter | Pipeline {
    if (message.type === MessageType.Snap) return this.#pipeline;
    if (message.type === MessageType.App && this.#msgappWriter !== null) return this.#msgappWriter;
    return this.#messageWriter ?? this.#pipeline;
  }

  readonly #onWriterEnded = (writer: StreamWriter, reason: string | null, lost: readonly Message[]): void => {
    this.#capabilities.closed(writer);
    this.#streams.closed(writer, reason === PEER_LEFT);
    if (this.#msgappWriter === writer) this.#msgappWriter = null;
    if (this.#messageWriter === writer) {
      this.#messageWriter = null;
      this.#streamlessSince = this.#context.clock.now();
    }
    if (this.#isStopped) return;
    if (reason !== null) this.#status.deactivate(reason);
    for (const message of lost) {
      if (message.type === MessageType.App) this.#context.stats.followerFailed(this.id, writer.sendingType);
      else this.#context.stats.failedOther?.(this.id);
      returnProposal(this.#context, message);
    }
    // Report even if the queue was empty, because the last bytes written may not have arrived.
    if (reason !== null || lost.length > 0) this.#context.receiver.reportUnreachable(this.id);
  };
}
