// Serializes an HttpResponse with etcd's framing: Content-Length for short bodies, and chunked encoding for
// long bodies and streams. The parts of a complete response are written together. Hot path.

import { STATUS_CODES } from "node:http";
import type { HttpHeaders, HttpResponse } from "@kv/rafthttp/http";
import { assert } from "@kv/shared/assert";
import { framingOfShared } from "../../runtime/shared-chunk.ts";
import { chunkBytesOf } from "../../runtime/split-chunk.ts";
import { httpDate } from "../http-date.ts";
import { LENGTH_MAX_BYTES, CHUNK_SIZE_BYTES } from "../limits.ts";
import { headerText } from "./header-text.ts";
import type { Output } from "./output.ts";
import {
  isBatched,
  isOver,
  chunksOf,
  offHeap,
  sizeOf,
  type Chunks,
  type WholeBody,
} from "../response-body.ts";

/** Properties of the request and connection that affect response framing. */
export interface ResponseFormat {
  readonly isHead: boolean;
  readonly isHttp10: boolean;
  /** Set to false if the end of the body can be signalled only by closing the connection. */
  isKeepAlive: boolean;
}

/** How the end of a body is signalled. */
type Framing = "length" | "chunks" | "close";

const LAST_CHUNK = "0\r\n\r\n";
/**
 * Size from which a body is written separately instead of being copied next to the head. An estimate, not
 * measured.
 */
const UNCOPIED_MIN_BYTES = 8_192;

/**
 * Reports whether the headers are safe to send. A line break in a value would allow header injection or
 * response splitting.
 */
export function areSafe(headers: HttpHeaders): boolean {
  return headerText(headers) !== null;
}

/**
 * Writes a non-streaming response.
 *
 * @returns null if everything was written. For a long body, a promise that resolves when it is written or the
 *   client disconnects. It never rejects.
 */
export function writeWhole(
  output: Output,
  form: ResponseFormat,
  response: HttpResponse,
  body: WholeBody | null,
): Promise<void> | null {
  const isBodiless = response.status === 204 || response.status === 304; // RFC 9110 §6.4.1
  if (body === null || isBodiless) {
    output.writeLatin1(headText(form, response, "length", isBodiless ? -1 : 0));
    return null;
  }
  if (typeof body !== "string" && !(body instanceof Uint8Array)) {
    const size = sizeOf(body);
    if (size > CHUNK_SIZE_BYTES) return writeLong(output, form, response, body);
    writeTogether(output, form, response, body, size);
    return null;
  }
  if (body.length > CHUNK_SIZE_BYTES) return writeLong(output, form, response, body);
  const length = typeof body === "string" ? Buffer.byteLength(body) : body.length;
  const framing = framingOf(form, length);
  let head = headText(form, response, framing, length);
  if (form.isHead) {
    output.writeLatin1(head);
    return null;
  }
  if (framing === "chunks") head += `${length.toString(16)}\r\n`;
  writeFramed(output, head, body, length, framing === "chunks" ? `\r\n${LAST_CHUNK}` : "");
  return null;
}

/** Writes several parts as one body. Only short ASCII strings are concatenated. */
function writeTogether(
  output: Output,
  form: ResponseFormat,
  response: HttpResponse,
  chunks: Chunks,
  size: number,
): void {
  const framing = framingOf(form, size);
  let text = headText(form, response, framing, size);
  if (form.isHead) {
    output.writeLatin1(text);
    return;
  }
  output.corkUntilIdle();
  if (framing === "chunks") text += `${size.toString(16)}\r\n`;
  for (const chunk of chunks) {
    const isAscii = typeof chunk === "string" && Buffer.byteLength(chunk) === chunk.length;
    if (isAscii && chunk.length < UNCOPIED_MIN_BYTES) {
      text += chunk;
      continue;
    }
    if (text !== "") output.writeLatin1(text);
    text = "";
    if (isAscii) output.writeLatin1(chunk);
    else output.writeBytes(typeof chunk === "string" ? Buffer.from(chunk) : chunk);
  }
  if (framing === "chunks") text += `\r\n${LAST_CHUNK}`;
  if (text !== "") output.writeLatin1(text);
}

/** Writes the head of a streaming response. */
export function writeStreamHead(output: Output, form: ResponseFormat, response: HttpResponse): void {
  output.corkUntilIdle();
  output.writeLatin1(headText(form, response, framingOf(form, -1), -1));
}

/**
 * Writes chunks as the source yields them. Returns early if the client disconnects, and rejects if the source
 * fails.
 */
export async function writeStream(
  output: Output,
  form: ResponseFormat,
  iterator: AsyncIterator<Uint8Array | string>,
): Promise<void> {
  if ("output" in iterator) iterator.output = output; // a peer stream reuses its buffer once that is sent
  let missingBytes = 0;
  const write = ({ done, value }: IteratorResult<Uint8Array | string>): boolean => {
    if (output.isGone) return false;
    if (missingBytes > 0 && !(value instanceof Uint8Array)) {
      output.destroy(); // the source has failed within a chunk, which nothing can complete
      return false;
    }
    if (done !== true && !form.isHttp10 && typeof value === "string" && isOver(iterator)) {
      writeLastChunk(output, value);
      return false;
    }
    if (!isBatched(iterator)) output.corkUntilIdle();
    if (done === true) {
      if (!form.isHttp10) output.writeLatin1(LAST_CHUNK);
      return false;
    }
    if (typeof value === "string" || form.isHttp10) writeChunk(output, form, offHeap(value));
    else missingBytes = writePiece(output, value, missingBytes);
    return true;
  };
  // The chunks bypass this function's variables, which would keep each one alive until the next.
  while (await iterator.next().then(write)) if (output.isStuck) await output.drained();
}

/** Writes a chunk, or a piece of one that lacks `missingBytes`. Returns the bytes that it still lacks. */
function writePiece(output: Output, piece: Uint8Array, missingBytes: number): number {
  if (piece.length === 0) return missingBytes;
  const framed = missingBytes === 0 ? framingOfShared(piece) : undefined;
  if (framed !== undefined) {
    output.writeBytes(framed);
    return 0;
  }
  const head = missingBytes > 0 ? "" : `${chunkBytesOf(piece).toString(16)}\r\n`;
  const leftBytes = (missingBytes || chunkBytesOf(piece)) - piece.length;
  assert(leftBytes >= 0, "the pieces of a chunk add up to its size");
  writeFramed(output, head, piece, piece.length, leftBytes === 0 ? "\r\n" : "");
  return leftBytes;
}

let lastChunk = "";
let framedLastChunk: Uint8Array = Buffer.from(LAST_CHUNK);

/**
 * Writes the last chunk and the terminator together. The bytes are cached, because thousands of watchers may
 * get the same event.
 */
function writeLastChunk(output: Output, chunk: string): void {
  if (chunk !== lastChunk) {
    const length = Buffer.byteLength(chunk);
    const before = length === 0 ? "" : `${length.toString(16)}\r\n`;
    framedLastChunk = joined(before, chunk, length, length === 0 ? LAST_CHUNK : `\r\n${LAST_CHUNK}`);
    lastChunk = chunk;
  }
  output.writeBytes(framedLastChunk);
}

async function writeLong(
  output: Output,
  form: ResponseFormat,
  response: HttpResponse,
  body: WholeBody,
): Promise<void> {
  writeStreamHead(output, form, response);
  if (form.isHead) return;
  for (const chunk of chunksOf(body)) {
    if (output.isGone) return;
    writeChunk(output, form, chunk);
    if (output.isStuck) await output.drained();
  }
  if (!form.isHttp10) output.writeLatin1(LAST_CHUNK);
}

/** Writes one chunk. Skips an empty one, which would terminate the body. */
function writeChunk(output: Output, form: ResponseFormat, chunk: string | Uint8Array): void {
  if (chunk.length === 0) return;
  const length = typeof chunk === "string" ? Buffer.byteLength(chunk) : chunk.length;
  if (form.isHttp10) writeFramed(output, "", chunk, length, "");
  else writeFramed(output, `${length.toString(16)}\r\n`, chunk, length, "\r\n");
}

/** Chooses the framing for `length` (-1 if unknown), and disables keep-alive if necessary. */
function framingOf(form: ResponseFormat, length: number): Framing {
  if (length >= 0 && length <= LENGTH_MAX_BYTES) return "length";
  if (!form.isHttp10) return "chunks";
  if (!form.isHead) form.isKeepAlive = false;
  return "close";
}

function headText(form: ResponseFormat, response: HttpResponse, framing: Framing, length: number): string {
  const lines = headerText(response.headers);
  assert(lines !== null, "headers are checked before they are written");
  let head = statusLine(response.status) + lines;
  if (framing === "length" && length >= 0 && form.isKeepAlive && !form.isHttp10)
    return head + usualEnding(length);
  head += `Date: ${httpDate()}\r\n`;
  if (framing === "chunks" && !form.isHead) head += "Transfer-Encoding: chunked\r\n";
  else if (framing === "length" && length >= 0) head += `Content-Length: ${length}\r\n`;
  if (!form.isKeepAlive) head += "Connection: close\r\n";
  // HTTP/1.1 defaults to keep-alive, and etcd omits the header
  else if (form.isHttp10) head += "Connection: keep-alive\r\n";
  return `${head}\r\n`;
}

/** The results of `usualEnding` in the current second, by length, which is at most `LENGTH_MAX_BYTES`. */
const endings = new Map<number, string>();
let endingsDate = "";

/** Returns the end of the head of a short response on a persistent HTTP/1.1 connection. */
function usualEnding(length: number): string {
  const date = httpDate();
  if (date !== endingsDate) endings.clear();
  endingsDate = date;
  let ending = endings.get(length);
  if (ending === undefined) {
    ending = ["Date: ", date, "\r\nContent-Length: ", length, "\r\n\r\n"].join(""); // a join is flat
    endings.set(length, ending);
  }
  return ending;
}

const statusLines = new Map<number, string>();

function statusLine(status: number): string {
  const known = statusLines.get(status);
  if (known !== undefined) return known;
  const line = `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? "Unknown"}\r\n`;
  statusLines.set(status, line);
  return line;
}

/** Writes `body`, which has `length` bytes, between its framing, so that the parts are sent together. */
function writeFramed(
  output: Output,
  head: string,
  body: string | Uint8Array,
  length: number,
  tail: string,
): void {
  // If the byte and character counts are equal, the body is ASCII and needs no encoding.
  if (typeof body === "string" && length === body.length) output.writeLatin1(head + body + tail);
  else if (typeof body === "string" || length < UNCOPIED_MIN_BYTES)
    output.writeBytes(joined(head, body, length, tail));
  else {
    output.corkUntilIdle();
    if (head !== "") output.writeLatin1(head);
    output.writeBytes(body);
    if (tail !== "") output.writeLatin1(tail);
  }
}

function joined(head: string, body: string | Uint8Array, length: number, tail: string): Buffer {
  const bytes = Buffer.allocUnsafe(head.length + length + tail.length);
  bytes.write(head, 0, "latin1");
  if (typeof body === "string") bytes.write(body, head.length, "utf8");
  else bytes.set(body, head.length);
  bytes.write(tail, head.length + length, "latin1");
  return bytes;
}
