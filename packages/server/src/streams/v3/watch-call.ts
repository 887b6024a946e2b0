// The response body of one Watch call. It runs its session in scheduled steps, and only while the transport waits for a
// chunk, so a client that does not read causes no work and no queue.

import { chunkBytesOf, startChunk } from "@kv/http/internal/runtime";
import type { Outage } from "../../api/local-state.ts";
import { etcdV3Error } from "../../errors/v3-error.ts";
import type { MemoryHolder } from "../../memory/memory-holder.ts";
import type { ScheduledStream, StreamScheduler } from "../stream-scheduler.ts";
import { WatchSession, type SessionContext, type WatchOptions } from "./watch-session.ts";

/** A step ends at this work, or when its chunk is full. */
const STEP_WORK = 65_536;

type Next = IteratorResult<Uint8Array, undefined>;

const END: Next = { done: true, value: undefined };

/** What the calls of one hub share. */
export interface CallContext extends SessionContext {
  readonly scheduler: StreamScheduler;
  /** Unregisters a call that has released its watches. */
  remove(call: WatchCall): void;
}

/** Calls of `next` must not overlap. */
export class WatchCall
  implements AsyncIterableIterator<Uint8Array, undefined>, ScheduledStream, MemoryHolder
{
  readonly #context: CallContext;
  readonly #requiresLeader: boolean;
  readonly #isChunked: boolean;
  readonly #session: WatchSession;
  #outputs: ReturnType<WatchSession["run"]>;
  /** What did not fit into the previous chunk. */
  #rest: Uint8Array | null = null;
  /** If each response is one HTTP chunk: the bytes that the current one still lacks. */
  #missingBytes = 0;
  /** The size of the chunk that the transport is sending. */
  #chunkBytes = 0;
  #pending: { resolve(next: Next): void; reject(error: unknown): void } | null = null;
  #closed: { readonly error: unknown } | null = null;
  #isScheduled = false;
  #isRemoved = false;

  constructor(options: WatchOptions, context: CallContext) {
    this.#context = context;
    this.#requiresLeader = options.requiresLeader;
    this.#isChunked = options.codec.isChunked;
    this.#session = new WatchSession(options, context, {
      wake: () => this.#wake(),
      fail: (error) => this.#close(error),
    });
    this.#outputs = this.#session.run();
  }

  get watchCount(): number {
    return this.#closed === null ? this.#session.watchCount : 0;
  }

  get reservedBytes(): number {
    return this.#closed === null ? this.#session.reservedBytes : 0;
  }

  /** A response counts only while its client is not reading. */
  get retainedBytes(): number {
    return this.#closed === null && this.#pending === null ? this.#session.sendingBytes : 0;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<Next> {
    this.#countChunk(0);
    if (this.#closed !== null)
      return this.#closed.error === null ? Promise.resolve(END) : Promise.reject(this.#closed.error);
    return new Promise((resolve, reject) => {
      this.#pending = { resolve, reject };
      if (!this.#session.hasWork && !this.#session.isFinished && this.#rest === null) return;
      this.#wake();
      this.#context.scheduler.hurry();
    });
  }

  return(): Promise<Next> {
    this.#close(null);
    return Promise.resolve(END);
  }

  /** Makes the call check its permissions before it reads another revision. */
  reauthorize(): void {
    this.#session.reauthorize();
  }

  onOutage(outage: Outage): void {
    if (outage !== "no-leader") this.#close(etcdV3Error("stopped"));
    else if (this.#requiresLeader) this.#close(etcdV3Error("no-leader"));
  }

  step(): number {
    this.#isScheduled = false;
    const { reader, unsent } = this.#context;
    const { stepBytes } = unsent;
    const workLimit = reader.work + STEP_WORK;
    const parts: Uint8Array[] = [];
    let [sizeBytes, startedBytes] = [0, 0];
    while (sizeBytes < stepBytes && reader.work < workLimit) {
      const output = this.#rest ?? this.#outputs.next().value;
      this.#rest = null;
      if (output === "idle") break;
      if (output === undefined) return this.#remove();
      if (output === null) continue;
      const roomBytes = stepBytes - sizeBytes;
      if (output.length > roomBytes) this.#rest = output.subarray(roomBytes);
      parts.push(output.length > roomBytes ? output.subarray(0, roomBytes) : output);
      sizeBytes += Math.min(output.length, roomBytes);
      if (!this.#isChunked) continue;
      if (this.#missingBytes === 0) this.#missingBytes = startedBytes = chunkBytesOf(output);
      if ((this.#missingBytes -= Math.min(output.length, roomBytes)) === 0) break;
    }
    if (sizeBytes > 0) {
      this.#countChunk(sizeBytes);
      const bytes = parts.length === 1 ? parts[0]! : Buffer.concat(parts);
      this.#pending?.resolve({
        done: false,
        value: startedBytes > sizeBytes ? startChunk(bytes, startedBytes) : bytes,
      });
      this.#pending = null;
    } else if (reader.work >= workLimit) this.#wake();
    else if (this.#session.isFinished) this.#close(null);
    return sizeBytes;
  }

  #countChunk(sizeBytes: number): void {
    this.#context.unsent.chunkBytes += sizeBytes - this.#chunkBytes;
    this.#chunkBytes = sizeBytes;
  }

  #wake(): void {
    if (this.#isScheduled || this.#isRemoved || (this.#pending === null && this.#closed === null)) return;
    this.#isScheduled = true;
    this.#context.scheduler.schedule(this);
  }

  /** Ends the call, with an error unless that is null. The following steps release the watches. */
  #close(error: unknown): void {
    if (this.#closed !== null) return;
    this.#closed = { error };
    this.#countChunk(0);
    this.#outputs = this.#session.release();
    if (error === null) this.#pending?.resolve(END);
    else this.#pending?.reject(error);
    this.#pending = this.#rest = null;
    this.#wake();
  }

  #remove(): number {
    this.#isRemoved = true;
    this.#context.remove(this);
    return 0;
  }
}
