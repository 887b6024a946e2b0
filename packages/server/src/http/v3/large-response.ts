// Streams a response that is too large to encode in one step, and reports what it keeps alive meanwhile.

import { SPARE_HEAP_RATIOS } from "@kv/http/internal/memory";
import { RESULT_KEY_BYTES, storedBytes, type KeyValue } from "@kv/store/internal";
import { GrpcStatus, V3Error } from "../../errors/v3-error.ts";
import type { MemoryHolder } from "../../memory/memory-holder.ts";
import { OWN_KEY_UNITS, type V3Call } from "./call.ts";
import type { V3Deps } from "./method.ts";

/** One key is sampled for each such part of the values, and for each 1/64 of them at most. */
const SAMPLE_MIN_BYTES = 65_536;
const SAMPLES_MAX = 64;

/** A lookup takes time by its key's length. One estimate looks up unchanged samples only up to this total length. */
const LOOKUP_UNITS_MAX = 4_096;

/** For this long, the previous values of a write may use the spare heap without counting as retained. */
const WRITE_GRACE_MS = 10_000;

/** The number of open responses that have each sample. Responses to the same read share their values. */
const sharers = new Map<string, number>();

/** The number of keys that are measured between two pauses. */
const SLICE_KEYS = 8_192;

type Chunk = Uint8Array | string;

/** The memory of a response's keys: `fixedBytes` in any case, and `sampleBytes` for each sample that is replaced. */
interface KeySample {
  readonly fixedBytes: number;
  readonly sampleBytes: number;
  readonly samples: KeyValue[];
}

/** A response body. Its values cost memory only once the store has replaced them, which a sample of them shows. */
export class LargeResponse implements AsyncIterableIterator<Chunk>, MemoryHolder {
  readonly #call: V3Call;
  readonly #deps: V3Deps;
  #held: {
    readonly chunks: Iterator<Chunk | null, void>;
    readonly fixedBytes: number;
    readonly sampleBytes: number;
    /** The samples that were in the store at their last lookup, least recent first, and the others. */
    readonly current: KeyValue[];
    readonly replaced: KeyValue[];
  } | null;
  /** A value is encoded whole, so the largest one decides how much the response buffers. */
  readonly #largestUnits: number;
  #isStalled = false;
  #cancelGrace: (() => void) | null = null;

  constructor(call: V3Call, chunks: Iterator<Chunk | null, void>, sample: KeySample, deps: V3Deps) {
    this.#call = call;
    this.#deps = deps;
    const { fixedBytes, sampleBytes, samples } = sample;
    this.#held = { chunks, fixedBytes, sampleBytes, current: samples, replaced: [] };
    this.#largestUnits = samples.reduce((largest, { value }) => Math.max(largest, value.length), 0);
    countSharers(samples, 1);
    if (call.isWrite)
      this.#cancelGrace = deps.local.clock.after(WRITE_GRACE_MS, () => (this.#cancelGrace = null));
    call.touch(); // the time that the read has taken does not count against the client
    call.onStalled = () => {
      this.#isStalled = true;
      call.close();
    };
    call.onClose(() => {
      if (this.#held !== null) countSharers([...this.#held.current, ...this.#held.replaced], -1);
      this.#held = null;
      this.#cancelGrace?.();
    });
  }

  get resultBytes(): number {
    return (this.#held?.fixedBytes ?? 0) + (this.#cancelGrace === null ? 0 : this.#replacedBytes);
  }

  get retainedBytes(): number {
    const spareBytes = this.#cancelGrace === null ? 0 : this.#deps.v3.spareHeapBytes;
    return Math.max(0, this.#replacedBytes - spareBytes * SPARE_HEAP_RATIOS.writeResponses);
  }

  get #replacedBytes(): number {
    if (this.#held === null) return 0;
    const { sampleBytes, current, replaced } = this.#held;
    for (let left = current.length, units = 0; left > 0 && units < LOOKUP_UNITS_MAX; left--) {
      const kv = current.shift()!;
      const isCurrent = this.#deps.v3.keys.get(kv.key)?.modRevision === kv.modRevision;
      (isCurrent ? current : replaced).push(kv);
      if (isCurrent) units += kv.key.length;
    }
    let sizeBytes = 0;
    for (const kv of replaced) sizeBytes += (sampleBytes * bytesPerUnit(kv)) / sharers.get(idOf(kv))!;
    return sizeBytes;
  }

  async next(): Promise<IteratorResult<Chunk, undefined>> {
    if (this.#held !== null) await this.#call.holdSlot(this.#largestUnits);
    for (;;) {
      await this.#call.pace();
      if (this.#isStalled)
        throw new V3Error(GrpcStatus.Unavailable, "kv: the client did not read the response");
      this.#call.touch();
      const step = this.#held?.chunks.next();
      if (step === undefined || step.done === true) return { done: true, value: undefined };
      if (step.value !== null) return { done: false, value: step.value };
    }
  }

  [Symbol.asyncIterator](): this {
    return this;
  }
}

/** Measures the keys of a response, and yields after each slice of work. */
export function* sampleKeys(kvs: readonly KeyValue[]): Generator<void, KeySample, void> {
  let [keyUnits, sharedUnits, visitCount] = [0, 0, 0];
  for (const kv of kvs) {
    keyUnits += Math.min(kv.key.length, OWN_KEY_UNITS);
    sharedUnits += sharedUnitsOf(kv);
    if (++visitCount % SLICE_KEYS === 0) yield;
  }
  const sampleBytes = Math.max(SAMPLE_MIN_BYTES, sharedUnits / SAMPLES_MAX);
  const samples: KeyValue[] = [];
  let offset = 0;
  for (const kv of kvs) {
    for (offset += sharedUnitsOf(kv); offset >= sampleBytes; offset -= sampleBytes) samples.push(kv);
    if (++visitCount % SLICE_KEYS === 0) yield;
  }
  return { fixedBytes: keyUnits + kvs.length * RESULT_KEY_BYTES, sampleBytes, samples };
}

function countSharers(samples: readonly KeyValue[], change: 1 | -1): void {
  for (const id of new Set(samples.map(idOf))) {
    const count = (sharers.get(id) ?? 0) + change;
    if (count > 0) sharers.set(id, count);
    else sharers.delete(id);
  }
}

function sharedUnitsOf({ key, value }: KeyValue): number {
  return value.length + Math.max(0, key.length - OWN_KEY_UNITS);
}

function bytesPerUnit({ key, value }: KeyValue): number {
  const text = key.length - OWN_KEY_UNITS > value.length ? key : value;
  return storedBytes(text) / text.length;
}

function idOf({ key, modRevision }: KeyValue): string {
  return `${modRevision} ${key.slice(-256)}`;
}
