// The ReadIndex queue, for linearizable reads that bypass the log. A request is confirmed once a quorum
// acknowledges a heartbeat sent after it. Heartbeats carry a queue position instead of the application's
// context. Positions only increase, so a delayed response cannot confirm a later request that reuses a
// context.

import type { NodeId } from "./types.ts";

/** A read waiting for confirmation or, if `from` is NONE, a lease renewal. */
export interface ReadRequest {
  /** The node that requested the read and receives the response. */
  readonly from: NodeId;
  /** The commit index when the request was queued. For a lease renewal, the lease clock's time. */
  readonly index: number;
  readonly context: Uint8Array;
}

/** A confirmed read. The application may serve it once it has applied `index`. */
export interface ReadState {
  readonly index: number;
  readonly context: Uint8Array;
}

const NO_REQUESTS: readonly ReadRequest[] = Object.freeze([]);
const NO_ACKS: ReadonlyMap<NodeId, number> = new Map();
const CONTEXT_LENGTH = 8;
const HALF = 2 ** 32;

/** The pending reads of one leadership term. */
export class ReadQueue {
  /** The number of requests confirmed so far in this term. */
  confirmed: number = 0;
  #queue: ReadRequest[] = [];
  // Null until the first read of this term.
  #acks: Map<NodeId, number> | null = null;

  get length(): number {
    return this.#queue.length;
  }

  /** Drops all requests when the term or role changes. */
  reset(): void {
    this.confirmed = 0;
    if (this.#queue.length > 0) this.#queue = [];
    this.#acks = null;
  }

  add(request: ReadRequest): void {
    this.#queue.push(request);
  }

  /** Returns the encoded position to attach to heartbeats, or null if no request is pending. */
  heartbeatContext(): Uint8Array | null {
    if (this.#queue.length === 0) return null;
    return encodePosition(this.position());
  }

  /** Returns the position of the last request. */
  position(): number {
    return this.confirmed + this.#queue.length;
  }

  acknowledge(from: NodeId, position: number): void {
    this.#acks ??= new Map();
    this.#acks.set(from, Math.max(this.#acks.get(from) ?? 0, position));
  }

  acks(): ReadonlyMap<NodeId, number> {
    return this.#acks ?? NO_ACKS;
  }

  /** Removes and returns the requests through `position`, in order. */
  confirmThrough(position: number): readonly ReadRequest[] {
    const count = Math.min(position - this.confirmed, this.#queue.length);
    if (count <= 0) return NO_REQUESTS;
    const confirmed = this.#queue.slice(0, count);
    this.#queue = this.#queue.slice(count);
    this.confirmed += count;
    return confirmed;
  }
}

/** Encodes a position as 8 little-endian bytes. */
export function encodePosition(position: number): Uint8Array {
  const bytes = new Uint8Array(CONTEXT_LENGTH);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, position % HALF, true);
  view.setUint32(4, Math.floor(position / HALF), true);
  return bytes;
}

/** Decodes the position in a heartbeat context. Returns 0 if the context is not a valid position. */
export function decodePosition(context: Uint8Array | null): number {
  if (context === null || context.length !== CONTEXT_LENGTH) return 0;
  const view = new DataView(context.buffer, context.byteOffset, CONTEXT_LENGTH);
  const position = view.getUint32(4, true) * HALF + view.getUint32(0, true);
  return Number.isSafeInteger(position) ? position : 0;
}
