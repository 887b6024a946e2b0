// Joins HEADERS and CONTINUATION frames, and decodes their header block. Hot path.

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
    check(isSmall, Http2Code.EnhanceYourCalm, "a header block exceeds 64 KiB or 32 frames");
    if (!isLast) return null;
    this.#fragments = null;
    return this.#decoder.decode(Buffer.concat(fragments), 0, this.#sizeBytes);
  }
}
