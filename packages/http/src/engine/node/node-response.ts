// Writes an HttpResponse through node:http with etcd's framing: Content-Length for short bodies, and chunked
// encoding for long bodies and streams.

import type { OutgoingHttpHeaders, ServerResponse } from "node:http";
import process from "node:process";
import type { HttpResponse } from "@kv/rafthttp/http";
import { chunkBytesOf } from "../../runtime/split-chunk.ts";
import { httpDate } from "../http-date.ts";
import { LENGTH_MAX_BYTES, CHUNK_SIZE_BYTES } from "../limits.ts";
import { chunksOf, offHeap, sizeOf, type WholeBody } from "../response-body.ts";

/**
 * Writes a non-streaming response. Returns null if everything was written, or else a promise that resolves
 * when it is written or the client disconnects.
 */
export function writeWhole(
  outgoing: ServerResponse,
  response: HttpResponse,
  body: WholeBody | null,
): Promise<void> | null {
  if (body === null) {
    writeHead(outgoing, response, response.status === 204 ? -1 : 0);
    outgoing.end();
    return null;
  }
  if (typeof body === "string") return writeText(outgoing, response, body);
  const size = body instanceof Uint8Array ? body.length : sizeOf(body);
  writeHead(outgoing, response, size <= LENGTH_MAX_BYTES ? size : -1);
  if (!(body instanceof Uint8Array)) return writeChunks(outgoing, body);
  if (size > CHUNK_SIZE_BYTES) return writeChunks(outgoing, chunksOf(body));
  outgoing.end(body);
  return null;
}

/**
 * Writes the head immediately and then streams the body. Resolves at the end of the body or on disconnect.
 * Rejects if the source fails, and the caller must then destroy the connection.
 */
export async function writeStream(
  outgoing: ServerResponse,
  response: HttpResponse,
  iterator: AsyncIterator<Uint8Array | string>,
): Promise<void> {
  writeHead(outgoing, response, -1);
  if (outgoing.req.method === "HEAD") {
    outgoing.end();
    return;
  }
  outgoing.flushHeaders();
  const drained = drainsOf(outgoing);
  const join = pieceJoiner();
  // Returns whether to continue, once the socket has capacity.
  const write = ({ done, value }: IteratorResult<Uint8Array | string>): boolean | Promise<boolean> => {
    if (isOver(outgoing)) return false;
    if (done === true) {
      outgoing.end();
      return false;
    }
    const chunk = typeof value === "string" ? offHeap(value) : join(value);
    if (chunk === null) return true;
    const hasCapacity = outgoing.write(chunk);
    // Compression middleware buffers small chunks until it is flushed.
    if ("flush" in outgoing && typeof outgoing.flush === "function") outgoing.flush();
    // Newer releases of node:http merge the writes of one tick into one chunk.
    return hasCapacity
      ? new Promise((resolve) => process.nextTick(resolve, true))
      : drained().then(() => true);
  };
  // The chunks bypass this function's variables, which would keep each one alive until the next.
  while (!isOver(outgoing)) if (!(await iterator.next().then(write))) return;
}

/** Returns a function that returns each chunk once it has all its pieces, because node:http cannot write a part of one. */
function pieceJoiner(): (piece: Uint8Array) => Uint8Array | null {
  let chunk: Uint8Array | null = null;
  let offset = 0;
  return (piece) => {
    if (chunk === null && chunkBytesOf(piece) === piece.length) return piece;
    const whole = chunk ?? Buffer.allocUnsafe(chunkBytesOf(piece));
    whole.set(piece, offset);
    offset = (offset + piece.length) % whole.length;
    chunk = offset === 0 ? null : whole;
    return offset === 0 ? whole : null;
  };
}

/** Whether the client has disconnected or the host application has ended the response. */
function isOver(outgoing: ServerResponse): boolean {
  return outgoing.destroyed || outgoing.writableEnded;
}

function writeText(outgoing: ServerResponse, response: HttpResponse, text: string): Promise<void> | null {
  // A string has at least as many bytes as characters, so only short strings need measuring.
  const length = text.length > LENGTH_MAX_BYTES ? -1 : Buffer.byteLength(text);
  const hasLength = length >= 0 && length <= LENGTH_MAX_BYTES;
  writeHead(outgoing, response, hasLength ? length : -1);
  if (text.length > CHUNK_SIZE_BYTES) return writeChunks(outgoing, chunksOf(text));
  // ASCII is sent together with the head, without encoding.
  outgoing.end(text, length === text.length ? "latin1" : "utf8");
  return null;
}

/** Writes the head. A `length` of -1 omits Content-Length. */
function writeHead(outgoing: ServerResponse, response: HttpResponse, length: number): void {
  // node:http also accepts a flat array, but middleware that wraps `writeHead` would misread it as pairs.
  const headers: OutgoingHttpHeaders = {};
  for (const [name, value] of response.headers) {
    headers[name] = Object.hasOwn(headers, name) ? [headers[name], value].flat().map(String) : value;
  }
  headers["Date"] = httpDate();
  if (length >= 0) headers["Content-Length"] = String(length);
  outgoing.sendDate = false;
  // HTTP/1.1 defaults to keep-alive, and etcd omits the header.
  if (outgoing.shouldKeepAlive && outgoing.req.httpVersionMinor === 1) outgoing.removeHeader("connection");
  outgoing.writeHead(response.status, headers);
}

async function writeChunks(outgoing: ServerResponse, chunks: Iterable<string | Uint8Array>): Promise<void> {
  if (outgoing.req.method !== "HEAD") {
    const drained = drainsOf(outgoing);
    for (const chunk of chunks) {
      if (isOver(outgoing)) return;
      if (!outgoing.write(chunk)) await drained();
    }
  }
  outgoing.end();
}

/**
 * Returns a function that waits for drain or close. Listeners are added only once, because middleware may not
 * support removing them.
 */
function drainsOf(outgoing: ServerResponse): () => Promise<void> {
  let wake: (() => void) | null = null;
  const settle = (): void => wake?.();
  outgoing.on("drain", settle).on("close", settle);
  return () =>
    new Promise((resolve) => {
      wake = resolve;
    });
}
