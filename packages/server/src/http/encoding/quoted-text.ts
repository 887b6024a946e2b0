// Encodes a long string as JSON bytes, one slice at a time. Fully escaped, 10 MB become 60 MB. Doing that in
// one step could exhaust the heap and block the event loop for much of a second.

import { QUOTED_UNIT_MAX_BYTES, quoteJson, quoteJsonInto, textOf, type RawValue } from "@kv/store/internal";
import { nextIteration, SLICE_UNITS, sliceEnd } from "../../scheduling/time-slicing.ts";

/**
 * Returns the bytes of `quoteJson(text)`. Synchronous for one slice; otherwise yields to the event loop
 * between slices.
 */
export function quotedText(text: string | RawValue): readonly Uint8Array[] | Promise<readonly Uint8Array[]> {
  return text.length <= SLICE_UNITS ? [...quotedSlices(text)] : quotedLater(text);
}

async function quotedLater(text: string | RawValue): Promise<readonly Uint8Array[]> {
  const chunks: Uint8Array[] = [];
  for (const chunk of quotedSlices(text)) {
    chunks.push(chunk);
    await nextIteration();
  }
  return chunks;
}

/**
 * Yields the quoted bytes slice by slice. The buffers are unpooled, so cached ones do not retain a slab of
 * Node's pool.
 */
export function* quotedSlices(text: string | RawValue): Generator<Uint8Array, void, void> {
  if (text.length <= SLICE_UNITS) {
    const quoted = quoteJson(textOf(text));
    const bytes = Buffer.allocUnsafeSlow(Buffer.byteLength(quoted));
    bytes.write(quoted);
    yield bytes;
    return;
  }
  yield QUOTE;
  if (typeof text === "string")
    for (let start = 0; start < text.length;) yield escaped(text, start, (start = sliceEnd(text, start)));
  else for (const slice of text.textSlices(RAW_SLICE_BYTES)) yield escaped(slice, 0, slice.length);
  yield QUOTE;
}

/** Converting a raw value takes longer than escaping its text. */
const RAW_SLICE_BYTES = SLICE_UNITS / 4;

/** Shared by all readers. Any full GC frees it. */
let lastScratch: WeakRef<Buffer> | undefined;

function escaped(text: string, start: number, end: number): Uint8Array {
  const scratch = lastScratch?.deref() ?? Buffer.allocUnsafeSlow(SLICE_UNITS * QUOTED_UNIT_MAX_BYTES);
  lastScratch = new WeakRef(scratch);
  const size = quoteJsonInto(scratch, text, start, end);
  const bytes = Buffer.allocUnsafeSlow(size);
  scratch.copy(bytes, 0, 0, size);
  return bytes;
}

const QUOTE = new Uint8Array([0x22]);
