// Builds the response body for a local read: whole if that takes one slice of work, and streamed otherwise.

import { textToBytes, type Listing, type StoreEvent } from "@kv/store";
import { textOrRawOf } from "@kv/store/internal";
import { byteChunks, CHUNK_UNITS, chunksOf } from "./chunks.ts";
import { ListingBody } from "./listing-body.ts";
import { ListingSlots, type SpareHeap } from "./listing-slots.ts";
import type { LocalState } from "../api/local-state.ts";
import { closeRead } from "./node-walk.ts";
import type { StreamMetrics } from "./metrics.ts";
import { Pacer } from "./pacer.ts";

/** The local store, and the limits that all its readers share. */
export interface LocalReads {
  readonly local: LocalState;
  readonly slots: ListingSlots;
  readonly pacer: Pacer;
}

/** Creates the limits for the readers of one client handler. The limits are those of `ListingSlots`. */
export function localReads(
  local: LocalState,
  metrics: StreamMetrics,
  limitBytes?: number,
  heap?: SpareHeap,
): LocalReads {
  return { local, slots: new ListingSlots(local.clock, metrics, limitBytes, heap), pacer: new Pacer() };
}

/** A read and its serialization. Both functions may be called again for a later index. */
export interface TextSource {
  /** See `SlotHolder`. */
  readonly caller: string;
  read(): StoreEvent | Listing;
  /** Yields the text in parts. Null marks the end of a slice of work. */
  parts(read: StoreEvent | Listing): Generator<string | null, void, void>;
}

/** Returns the text, which may be empty, and the store index that it shows. */
export async function textBody(
  { local: { store }, slots, pacer }: LocalReads,
  source: TextSource,
  signal: AbortSignal,
): Promise<{ readonly index: number; readonly body: string | ListingBody }> {
  await pacer.wait(source.caller);
  const whole = wholeText(source);
  if (whole !== null) return { index: store.index, body: whole };
  // Service discovery has its own queue, because guests behind one proxy or NAT count as one caller.
  const caller = `discovery:${source.caller}`;
  const body = new ListingBody(slots, { ...source, caller, chunks: (read) => chunksOf(source.parts(read)) });
  try {
    const index = await body.open(store, source.read(), signal);
    if (!body.isEmpty) return { index, body };
    await body.return();
    return { index, body: "" };
  } catch (error) {
    await body.return();
    throw error;
  }
}

function wholeText(source: TextSource): string | null {
  const read = source.read();
  try {
    let text = "";
    for (const part of source.parts(read)) {
      if (part === null || text.length > CHUNK_UNITS) return null;
      text += part;
    }
    return text;
  } finally {
    closeRead(read);
  }
}

/** Returns the bytes of a file that has just been read. */
export function valueBody(
  { local, slots }: LocalReads,
  file: StoreEvent,
  request: { readonly signal: AbortSignal },
): string | Uint8Array | Promise<ListingBody> {
  const value = textOrRawOf(file.node) ?? "";
  if (value.length <= CHUNK_UNITS) {
    if (typeof value !== "string") return Buffer.from(value.content, "latin1");
    return value.isWellFormed() ? value : textToBytes(value);
  }
  const body = new ListingBody(slots, { read: () => file, chunks: () => byteChunks(value) });
  return body.open(local.store, file, request.signal).then(() => body);
}
