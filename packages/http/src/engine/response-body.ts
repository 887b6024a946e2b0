// Response body types, and splitting of long bodies into chunks. Hot path.

import type { Socket } from "node:net";
import type { HttpResponse } from "@kv/rafthttp/http";
import { CHUNK_SIZE_BYTES } from "./limits.ts";

/** Where a response is written: an HTTP/1.1 connection, or one stream of an HTTP/2 connection. */
export type ReaderOutput = Pick<Socket, "writableLength" | "bytesWritten" | "destroyed" | "remoteAddress"> & {
  destroy(): void;
  /** A stream's part of `writableLength`, if other streams wait to send the same bytes. */
  readonly unsharedBytes?: number;
  /** A stream calls this when it closes, and before and after it writes a large chunk. */
  onChange?: (() => void) | null;
  /** Notifies a stream that its request may wait indefinitely, so that other requests do not queue for its memory. */
  park?(): void;
};

/** A streaming body. */
export type StreamBody = AsyncIterable<Uint8Array | string>;

/** Reports whether the source has yielded its last chunk. False if the source does not support `isOver`. */
export function isOver(source: AsyncIterator<Uint8Array | string>): boolean {
  return "isOver" in source && source.isOver === true;
}

/** Whether the source joins its output itself, so that corking the socket would save no system call. */
export function isBatched(source: AsyncIterator<Uint8Array | string>): boolean {
  return "isBatched" in source && source.isBatched === true;
}

/** Strings of this length are worth a buffer of their own. */
const OFF_HEAP_MIN_UNITS = 8_192;

/** Encodes a long chunk. A socket keeps an unsent string on the heap in addition to its bytes. */
export function offHeap(chunk: string | Uint8Array): string | Uint8Array {
  return typeof chunk === "string" && chunk.length >= OFF_HEAP_MIN_UNITS ? Buffer.from(chunk) : chunk;
}

/** A body that is completely in memory. */
export type WholeBody = string | Uint8Array | Chunks;

/** A body that consists of several chunks. */
export type Chunks = readonly (Uint8Array | string)[];

/** Reports whether a body is a stream. */
export function isStream(body: HttpResponse["body"]): body is StreamBody {
  return typeof body === "object" && body !== null && !(body instanceof Uint8Array) && !Array.isArray(body);
}

/** Releases a response that can no longer be sent. */
export function discard({ body }: HttpResponse): void {
  if (isStream(body)) stopSource(body[Symbol.asyncIterator]());
}

/** Stops a stream whose client is gone. An error during cleanup cannot be reported to that client. */
export function stopSource(source: AsyncIterator<unknown>): void {
  source.return?.().catch(() => undefined);
}

/** Returns the total size in bytes. */
export function sizeOf(chunks: Chunks): number {
  let size = 0;
  for (const chunk of chunks) size += typeof chunk === "string" ? Buffer.byteLength(chunk) : chunk.length;
  return size;
}

/** Splits a long body into chunks, without copying. */
export function* chunksOf(body: WholeBody): Generator<string | Uint8Array> {
  if (typeof body === "string") yield* textChunks(body);
  else if (body instanceof Uint8Array) {
    for (let start = 0; start < body.length; start += CHUNK_SIZE_BYTES)
      yield body.subarray(start, start + CHUNK_SIZE_BYTES);
  } else for (const part of body) yield* chunksOf(part);
}

/** Splits a long string into chunks that can be encoded independently. */
function* textChunks(text: string): Generator<string> {
  for (let start = 0; start < text.length;) {
    let end = Math.min(start + CHUNK_SIZE_BYTES, text.length);
    const last = text.charCodeAt(end - 1);
    if (last >= 0xd800 && last <= 0xdbff && end < text.length) end--; // do not split a surrogate pair
    yield text.slice(start, end);
    start = end;
  }
}
