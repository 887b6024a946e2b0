// A store with a v3 watch hub on a manual clock, and a client for its calls.

import { EventEmitter, on } from "node:events";
import { setImmediate } from "node:timers/promises";
import type { KeyRange, RequestOp } from "@kv/store/internal";
import { decodeMessage } from "../../src/entries/v3/protobuf.ts";
import {
  WATCH_RESPONSE,
  type WatchCreateRequest,
  type WatchRequest,
  type WatchResponse,
} from "../../src/entries/v3/watch-messages.ts";
import { FrameReader } from "../../src/entries/v3/wire.ts";
import { TestMember } from "./streams.ts";
import type { WatchCall } from "../../src/streams/v3/watch-call.ts";
import { GRPC_WATCH_CODEC } from "../../src/streams/v3/watch-codec.ts";
import { WatchHub } from "../../src/streams/v3/watch-hub.ts";
import type { WatchOptions } from "../../src/streams/v3/watch-session.ts";

const UNLIMITED = { depth: 10, items: Number.POSITIVE_INFINITY };

export class V3Member extends TestMember {
  readonly watches: WatchHub = new WatchHub(this, this.store.flat, this.metrics);

  constructor(historyBytes: number = 2 ** 28) {
    super(historyBytes);
    this.store.featureLevel = 3;
  }

  /** Puts the keys in one revision, and returns it. */
  put(keys: string | readonly string[], value: string = "v", lease: string | null = null): number {
    const rest = { value, lease, prevKv: false, ignoreValue: false, ignoreLease: false };
    return this.#apply([keys].flat().map((key) => ({ requestPut: { key, ...rest } })));
  }

  del(key: string, rangeEnd: string = ""): number {
    return this.#apply([{ requestDeleteRange: { key, rangeEnd, prevKv: false } }]);
  }

  open(options: Partial<WatchOptions> = {}): WatchClient {
    return new WatchClient(this.watches, options);
  }

  #apply(success: RequestOp[]): number {
    const options = { mayAttach: () => true, wantsResults: false };
    const result = this.store.flat.apply({ compare: [], success, failure: [] }, options);
    if (typeof result === "string") throw new Error(result);
    return this.store.index;
  }
}

/** Reads a call only on request, so that a test controls backpressure. */
export class WatchClient {
  readonly call: WatchCall;
  /** The number of batches that the call has taken. */
  takenBatches = 0;
  readonly #input = new EventEmitter();
  readonly #decode = responseDecoder();
  #queue: WatchResponse[] = [];

  constructor(hub: WatchHub, options: Partial<WatchOptions>) {
    this.call = hub.open({
      requests: this.#batches(on(this.#input, "batch", { close: ["end"] })),
      codec: GRPC_WATCH_CODEC,
      requiresLeader: false,
      header: (revision) => ({ revision }),
      floor: () => -1,
      authorize: () => Promise.resolve(() => null),
      mayReserve: () => true,
      ...options,
    });
  }

  send(...requests: WatchRequest[]): void {
    this.#input.emit("batch", requests);
  }

  halfClose(): void {
    this.#input.emit("end");
  }

  /** Sends requests that have one response each, and returns the responses in the form of `brief`. */
  async request(...requests: WatchRequest[]): Promise<string[]> {
    this.send(...requests);
    return (await this.take(requests.length)).map(brief);
  }

  async take(count: number): Promise<WatchResponse[]> {
    while (this.#queue.length < count)
      this.#queue = this.#queue.concat(this.#decode((await this.call.next()).value!));
    return this.#queue.splice(0, count);
  }

  async next(): Promise<string> {
    return brief((await this.take(1))[0]!);
  }

  /** Requests progress, and returns the responses before it. The call must keep a watch. */
  async sync(): Promise<WatchResponse[]> {
    this.send(PROGRESS);
    const responses = await this.take(1);
    while (responses.at(-1)!.watchId !== -1n) responses.push(...(await this.take(1)));
    return responses.slice(0, -1);
  }

  async *#batches(batches: AsyncIterable<WatchRequest[][]>): AsyncGenerator<WatchRequest[]> {
    for await (const [batch] of batches) {
      this.takenBatches++;
      yield batch!;
    }
  }
}

export const PROGRESS: WatchRequest = { progressRequest: {} };

export function create(key: string | KeyRange, rest: Partial<WatchCreateRequest> = {}): WatchRequest {
  const flags = { progressNotify: false, prevKv: false, fragment: false };
  const range = typeof key === "string" ? { key, rangeEnd: "" } : key;
  return { createRequest: { ...range, startRevision: 0, filters: [], watchId: 0n, ...flags, ...rest } };
}

/** The keys that start with an ASCII text. */
export function prefix(key: string): KeyRange {
  return { key, rangeEnd: key.slice(0, -1) + String.fromCharCode(key.charCodeAt(key.length - 1) + 1) };
}

export function responseDecoder(): (chunk: Uint8Array) => WatchResponse[] {
  const frames = new FrameReader();
  return (chunk) =>
    frames.push(Buffer.from(chunk)).map((bytes) => decodeMessage(WATCH_RESPONSE, bytes, UNLIMITED));
}

/** Describes a response as `ID@REVISION`, its flags and its events. */
export function brief(response: WatchResponse): string {
  const { watchId, header, created, canceled, compactRevision, cancelReason, events } = response;
  const flags = [
    created && "created",
    canceled && "canceled",
    compactRevision > 0 && `compacted=${compactRevision}`,
  ];
  const changes = events.map(
    ({ type, kv, prevKv }) => `${"+-"[type]}${kv.key}${prevKv ? `(${String(prevKv.value)})` : ""}`,
  );
  return [`${watchId}@${header.revision}`, ...flags, cancelReason, ...changes].filter(Boolean).join(" ");
}

export async function iterations(count: number): Promise<void> {
  for (let i = 0; i < count; i++) await setImmediate();
}
