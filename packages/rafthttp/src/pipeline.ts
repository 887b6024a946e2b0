// Sends one message per POST /raft. The pipeline carries snapshots, and all messages while a stream is down.

import { IdleTimeout } from "@kv/shared/idle-timeout";
import { Readable } from "node:stream";
import { isKnownToEtcd2, MessageType, type Message, type NodeId } from "@kv/raft";
import { encodeMessage } from "@kv/raft/codec";
import { messageSize } from "@kv/raft/internal";
import { messageOf } from "@kv/shared/error-message";
import { CAPABILITY_HEADER, protocolOf, type Capabilities } from "./capabilities.ts";
import type { TransportContext } from "./context.ts";
import { TransportError } from "./errors.ts";
import type { WarningLimiter } from "./log.ts";
import { logIdHeader } from "./log-id.ts";
import type { PeerStatus } from "./peer-status.ts";
import { reportLost } from "./receiver.ts";
import { readText } from "./response-text.ts";
import { CHECKSUM_BYTES, CHECKSUM_HEADER, messageSlices, withChecksum } from "./snapshot-body.ts";
import type { UrlPicker } from "./url-picker.ts";

/** The maximum number of queued messages. */
const QUEUE_LIMIT = 64;
/** The maximum number of concurrent requests. */
const SENDER_COUNT = 4;
/** The timeout for a message other than a snapshot. A peer that takes longer is hung. */
const POST_TIMEOUT_MS = 10_000;
/**
 * The idle timeout for a snapshot, counted from the last chunk written, since a large snapshot on a slow link
 * can take any time. It is no longer because an etcd member that loses power during a transfer and comes back
 * receives nothing until the timeout fires. A kv member announces its restart: see `observeProcess`.
 */
const SNAPSHOT_TIMEOUT_MS = 300_000;

const RESTARTED = new TransportError("E_CLOSED", "the peer has restarted");

/** The member that a pipeline sends to. */
export interface PipelineTarget {
  readonly id: NodeId;
  readonly picker: UrlPicker;
  readonly status: PeerStatus;
  readonly warnings: WarningLimiter;
  /** Records the protocol of the member's responses. Null if it is not tracked. */
  readonly capabilities: Capabilities | null;
}

/**
 * POSTs messages to one member, with 4 in flight and up to 64 queued, so order is not preserved. It never
 * resends a message; raft retries what it needs.
 */
export class Pipeline {
  readonly sendingType = "pipeline";
  readonly #context: TransportContext;
  readonly #target: PipelineTarget;
  readonly #queue: Message[] = [];
  readonly #inFlight = new Set<AbortController>();
  /** Snapshots that are queued or in flight. */
  #snapshotCount = 0;
  #process = "";
  #isStopped = false;

  constructor(context: TransportContext, target: PipelineTarget) {
    this.#context = context;
    this.#target = target;
  }

  /**
   * Queues a message and later reports the outcome to the receiver and the stats. Returns false if the queue
   * is full, the pipeline is stopped, or the message is kv-only: there is no way to know beforehand whether
   * etcd or kv will receive a POST.
   */
  send(message: Message): boolean {
    if (this.#isStopped || !isKnownToEtcd2(message.type)) return false;
    if (this.#queue.length >= QUEUE_LIMIT) return false;
    if (message.type === MessageType.Snap) this.#snapshotCount++;
    if (this.#inFlight.size < SENDER_COUNT) void this.#post(message);
    else this.#queue.push(message);
    return true;
  }

  /** Whether a snapshot is queued or in flight. */
  get hasSnapshot(): boolean {
    return this.#snapshotCount > 0;
  }

  /**
   * Records the member's process ID, which is "" if it sends none. After a restart, the requests in flight fail
   * immediately, because a machine that loses power does not close its connections.
   */
  observeProcess(process: string): void {
    if (process === "" || process === this.#process) return;
    if (this.#process !== "") for (const controller of this.#inFlight) controller.abort(RESTARTED);
    this.#process = process;
  }

  /** Drops queued messages and aborts requests in flight, without reporting them. */
  stop(): void {
    this.#isStopped = true;
    this.#queue.length = 0;
    for (const controller of this.#inFlight)
      controller.abort(new TransportError("E_CLOSED", "the peer was stopped"));
  }

  /** Never rejects. */
  async #post(message: Message): Promise<void> {
    const controller = new AbortController();
    this.#inFlight.add(controller);
    const { clock } = this.#context;
    const origin = this.#target.picker.pick();
    const timeoutMs = message.type === MessageType.Snap ? SNAPSHOT_TIMEOUT_MS : POST_TIMEOUT_MS;
    const startedAt = clock.now();
    const idleTimeout = new IdleTimeout(clock, timeoutMs, () => {
      controller.abort(new TransportError("E_TIMEOUT", `no response within ${timeoutMs} ms`));
    });
    let failure: unknown = null;
    try {
      await this.#request(message, origin, controller.signal, idleTimeout);
    } catch (error) {
      failure = error;
    }
    idleTimeout.end();
    this.#inFlight.delete(controller);
    if (this.#isStopped) return;

    if (message.type === MessageType.Snap) this.#snapshotCount--;
    if (failure === null) this.#succeeded(message, clock.now() - startedAt);
    else if (controller.signal.reason === RESTARTED)
      reportLost(this.#context, this.#target.id, message, this.sendingType);
    else this.#failed(message, origin, failure);
    const next = this.#queue.shift();
    if (next !== undefined) void this.#post(next);
  }

  async #request(
    message: Message,
    origin: string,
    signal: AbortSignal,
    idleTimeout: IdleTimeout,
  ): Promise<void> {
    const isSnapshot = message.type === MessageType.Snap;
    const hasState = message.snapshot.data !== null || message.snapshot.source !== undefined;
    const hasChecksum = isSnapshot && hasState && this.#target.capabilities?.dialect === "kv";
    const sizeBytes = messageSize(message) + (hasChecksum ? CHECKSUM_BYTES : 0);
    if (message.type === MessageType.App) this.#context.stats.sentAppend(this.#target.id, sizeBytes);
    const response = await this.#context.dispatcher.request({
      origin,
      path: "/raft",
      method: "POST",
      headers: {
        ...this.#context.headers,
        ...logIdHeader(this.#context.receiver),
        "content-type": "application/protobuf",
        "content-length": String(sizeBytes),
        ...(hasChecksum && { [CHECKSUM_HEADER]: "crc32" }),
      },
      body: isSnapshot
        ? Readable.from(
            trackProgress(
              hasChecksum ? withChecksum(messageSlices(message)) : messageSlices(message),
              idleTimeout,
            ),
          )
        : encodeMessage(message),
      signal,
      headersTimeout: 0, // the signal enforces the timeout
      bodyTimeout: 0,
    });
    const { headers } = response;
    const isOfCluster = headers["x-etcd-cluster-id"] === this.#context.clusterId;
    if (isOfCluster && !this.#isStopped) {
      this.#target.capabilities?.observe(protocolOf(headers[CAPABILITY_HEADER]));
    }
    const text = await readText(response.body);
    if (response.statusCode === 204) return;
    // A proxy or service mesh can return 403 too, so only a response with our cluster ID means removal.
    if (response.statusCode === 403 && isOfCluster && !this.#isStopped)
      this.#context.receiver.removedByCluster();
    throw new TransportError("E_STATUS", `POST /raft returned ${response.statusCode}: ${text.trim()}`);
  }

  #succeeded(message: Message, latencyMs: number): void {
    const { receiver, stats } = this.#context;
    const { id, status } = this.#target;
    status.activate();
    if (message.type === MessageType.App) stats.followerSucceeded(id, latencyMs, this.sendingType);
    else stats.sentOther?.(id, messageSize(message));
    if (message.type === MessageType.Snap) receiver.reportSnapshot(id, true);
  }

  #failed(message: Message, origin: string, failure: unknown): void {
    const { id, picker, status, warnings } = this.#target;
    const reason = messageOf(failure);
    picker.reportFailure(origin);
    status.deactivate(reason);
    // Each text has its own rate limit, so other failures do not hide a snapshot's.
    warnings.warn(
      message.type === MessageType.Snap
        ? "failed to send snapshot to peer"
        : "failed to send message to peer",
      {
        code: "peer-send-failed",
        peer: id,
        url: origin,
        reason,
      },
    );
    reportLost(this.#context, id, message, this.sendingType);
  }
}

/**
 * Passes slices through and records each as progress. Apart from a few buffered ones, a slice is pulled only
 * after the previous ones were written.
 */
async function* trackProgress(
  slices: AsyncIterable<Uint8Array>,
  idleTimeout: IdleTimeout,
): AsyncGenerator<Uint8Array, void, undefined> {
  for await (const slice of slices) {
    idleTimeout.touch();
    yield slice;
  }
}
