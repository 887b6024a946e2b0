// Joins HEADERS and CONTINUATION frames, and decodes their header block.

import { HeadReservation } from "../../head-reservation.ts";
import type { Frame } from "./frame-reader.ts";
import { check, Flag, FrameType, Http2Code } from "./frames.ts";
import type { HeaderList } from "./header-list.ts";
import { HpackDecoder } from "./hpack.ts";
import { HEADER_BLOCK_MAX } from "./limits.ts";

export class HeaderReader {
  /** The stream and the flags of the latest HEADERS frame. */
  streamId = 0;
  flags = 0;
  readonly #decoder = new HpackDecoder();
  /** Copies of the fragments of an incomplete block. */
  #fragments: Uint8Array[] | null = null;
  #sizeBytes = 0;
  readonly #reservation: HeadReservation;

  constructor(remoteAddress: string | undefined) {
    this.#reservation = new HeadReservation(remoteAddress);
  }

  /** @throws {ConnectionError} Unless exactly the frames after an incomplete block continue it. */
  checkOrder({ type, streamId }: Frame): void {
    const isContinuation = type === FrameType.Continuation;
    const isValid = this.#fragments === null ? !isContinuation : isContinuation && streamId === this.streamId;
    check(isValid, Http2Code.Protocol, "a CONTINUATION frame is missing or unexpected");
  }

  /** Takes the fragment of a frame. Returns null if the block is incomplete. @throws {ConnectionError} */
  read({ type, flags, streamId, bytes }: Frame, start: number, end: number): HeaderList | null {
    const isLast = (flags & Flag.EndHeaders) !== 0;
    if (type === FrameType.Headers) {
      this.streamId = streamId;
      this.flags = flags;
      this.#sizeBytes = 0;
      if (isLast) return this.#decoder.decode(bytes, start, end);
    }
    const fragments = (this.#fragments ??= []);
    fragments.push(new Uint8Array(bytes.subarray(start, end)));
    this.#sizeBytes += end - start;
    const isSmall = fragments.length <= HEADER_BLOCK_MAX.frames && this.#sizeBytes <= HEADER_BLOCK_MAX.bytes;
    check(isSmall, Http2Code.EnhanceYourCalm, "a header block exceeds 1 MiB or 128 frames");
    if (isLast) {
      this.clear();
      return this.#decoder.decode(Buffer.concat(fragments), 0, this.#sizeBytes);
    }
    const fits = this.#sizeBytes <= HEADER_BLOCK_MAX.freeBytes || this.#reservation.growTo(this.#sizeBytes);
    check(fits, Http2Code.EnhanceYourCalm, "too many large header blocks are incomplete");
    return null;
  }

  /** Releases an incomplete block. */
  clear(): void {
    this.#fragments = null;
    this.#reservation.release();
  }
}
