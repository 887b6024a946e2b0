// Streams a response that is too large to encode in one step, and reports what it keeps alive meanwhile.

import { stringBytes } from "@kv/store";
import type { KeyValue } from "@kv/store/internal";
import { GrpcStatus, V3Error } from "../../errors/v3-error.ts";
import type { MemoryHolder } from "../../memory/memory-holder.ts";
import type { V3Call } from "./call.ts";
import type { V3Deps } from "./method.ts";

/** A `KeyValue` with its slot in a list and the unflattened string of its key. */
const KEY_VALUE_BYTES = 120;

/** One key is sampled for each such part of the values, and for each 1/64 of them at most. */
const SAMPLE_MIN_BYTES = 65_536;
const SAMPLES_MAX = 64;

/** For this long, the previous values of a write fit into the budget whatever their size. Nothing else has them. */
const WRITE_GRACE_MS = 10_000;

type Chunk = Uint8Array | string;

/** A response body. Its values cost memory only once the store has replaced them, which a sample of them shows. */
export class LargeResponse implements AsyncIterableIterator<Chunk>, MemoryHolder {
  readonly #call: V3Call;
  readonly #deps: V3Deps;
  #held: {
    readonly chunks: Iterator<Chunk | null, void>;
    readonly fixedBytes: number;
    readonly sampleBytes: number;
    readonly samples: readonly KeyValue[];
  } | null;
  #isStalled = false;
  #cancelGrace: (() => void) | null = null;

  constructor(call: V3Call, chunks: Iterator<Chunk | null, void>, kvs: readonly KeyValue[], deps: V3Deps) {
    this.#call = call;
    this.#deps = deps;
    let [keyUnits, valueUnits] = [0, 0];
    for (const { key, value } of kvs)
      [keyUnits, valueUnits] = [keyUnits + key.length, valueUnits + value.length];
    const sampleBytes = Math.max(SAMPLE_MIN_BYTES, valueUnits / SAMPLES_MAX);
    const samples: KeyValue[] = [];
    let offset = 0;
    for (const kv of kvs)
      for (offset += kv.value.length; offset >= sampleBytes; offset -= sampleBytes) samples.push(kv);
    this.#held = { chunks, fixedBytes: keyUnits + kvs.length * KEY_VALUE_BYTES, sampleBytes, samples };
    if (call.isWrite)
      this.#cancelGrace = deps.local.clock.after(WRITE_GRACE_MS, () => (this.#cancelGrace = null));
    call.onStalled = () => {
      this.#isStalled = true;
      call.close();
    };
    call.onClose(() => {
      this.#held = null;
      this.#cancelGrace?.();
    });
  }

  get resultBytes(): number {
    return (this.#held?.fixedBytes ?? 0) + (this.#cancelGrace === null ? 0 : this.#replacedBytes);
  }

  get retainedBytes(): number {
    return this.#cancelGrace === null ? this.#replacedBytes : 0;
  }

  get #replacedBytes(): number {
    const { sampleBytes = 0, samples = [] } = this.#held ?? {};
    let sizeBytes = 0;
    for (const { key, value, modRevision } of samples)
      if (this.#deps.v3.keys.get(key)?.modRevision !== modRevision)
        sizeBytes += (sampleBytes * stringBytes(value)) / value.length;
    return sizeBytes;
  }

  async next(): Promise<IteratorResult<Chunk, undefined>> {
    if (this.#held !== null) await this.#call.holdSlot();
    for (;;) {
      await this.#deps.pacer.wait();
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
