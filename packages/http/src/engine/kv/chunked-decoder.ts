// Strict decoder for the chunked transfer coding (RFC 9112 §7.1). Sizes have at most eight hex digits, and
// every line must end in CRLF. Extensions and trailers are size-limited and ignored. Quoted extensions are
// rejected because parsers could disagree about them.
//
//   size ─CR LF→ data ─CR LF→ size … 0 ─CR LF→ (trailer ─CR LF→)* ─CR LF→ done

import { hexValue } from "../url-escapes.ts";
import { CHUNK_EXTENSIONS_MAX_BYTES, TRAILERS_MAX_BYTES } from "../limits.ts";
import { COLON, CR, isFieldValue, isToken, LF } from "./characters.ts";

/** Returned by `decode` for invalid input. */
export const MALFORMED = -1;

const SIZE_DIGITS_MAX = 8;
const SEMICOLON = 0x3b;
const EQUALS = 0x3d;

const State = {
  Size: 0,
  ExtensionStart: 1,
  Extension: 2,
  SizeLf: 3,
  Data: 4,
  DataCr: 5,
  DataLf: 6,
  TrailerStart: 7,
  Trailer: 8,
  TrailerLf: 9,
  LastLf: 10,
  Done: 11,
} as const;
type State = (typeof State)[keyof typeof State];

/** Incrementally decodes one chunked body. */
export class ChunkedDecoder {
  #state: State = State.Size;
  /** The chunk size while it is parsed, then the number of data bytes remaining. */
  #size = 0;
  #digitCount = 0;
  #extensionCount = 0;
  #trailerCount = 0;
  /** Whether the current trailer's name has been read. */
  #isTrailerNamed = false;

  /** Whether the whole body has been decoded. */
  get isDone(): boolean {
    return this.#state === State.Done;
  }

  /**
   * Consumes `bytes` from `start` up to the end of the body, and passes the data to `sink` without copying.
   *
   * @returns the offset after the last consumed byte, or `MALFORMED`, after which it must not be called
   *   again.
   */
  decode(bytes: Buffer, start: number, sink: (chunk: Buffer) => void): number {
    let at = start;
    while (at < bytes.length && this.#state !== State.Done) {
      if (this.#state === State.Data) {
        const end = Math.min(at + this.#size, bytes.length);
        sink(bytes.subarray(at, end));
        this.#size -= end - at;
        at = end;
        if (this.#size === 0) this.#state = State.DataCr;
      } else if (!this.#step(bytes[at++] ?? 0)) {
        return MALFORMED;
      }
    }
    return at;
  }

  /** Consumes one framing byte. Returns false if it is invalid. */
  #step(byte: number): boolean {
    switch (this.#state) {
      case State.Size:
        return this.#stepSize(byte);
      case State.ExtensionStart:
        return isToken(byte) && this.#countExtension() && this.#transition(State.Extension);
      case State.Extension:
        if (byte === CR) return this.#transition(State.SizeLf);
        if (byte === SEMICOLON) return this.#transition(State.ExtensionStart);
        return (byte === EQUALS || isToken(byte)) && this.#countExtension();
      case State.SizeLf:
        return byte === LF && this.#beginData();
      case State.DataCr:
        return byte === CR && this.#transition(State.DataLf);
      case State.DataLf:
        return byte === LF && this.#transition(State.Size);
      case State.TrailerStart:
        this.#isTrailerNamed = false;
        if (byte === CR) return this.#transition(State.LastLf);
        return byte !== COLON && this.#stepTrailer(byte);
      case State.Trailer:
        if (byte === CR) return this.#isTrailerNamed && this.#transition(State.TrailerLf);
        return this.#stepTrailer(byte);
      case State.TrailerLf:
        return byte === LF && this.#transition(State.TrailerStart);
      case State.LastLf:
        return byte === LF && this.#transition(State.Done);
      case State.Data:
      case State.Done:
        return false; // unreachable: `decode` handles these states
      default:
        return this.#state satisfies never;
    }
  }

  #stepSize(byte: number): boolean {
    const digit = hexValue(byte);
    if (digit >= 0) {
      this.#size = this.#size * 16 + digit;
      return ++this.#digitCount <= SIZE_DIGITS_MAX;
    }
    if (this.#digitCount === 0) return false;
    if (byte === CR) return this.#transition(State.SizeLf);
    return byte === SEMICOLON && this.#transition(State.ExtensionStart);
  }

  #countExtension(): boolean {
    return ++this.#extensionCount <= CHUNK_EXTENSIONS_MAX_BYTES;
  }

  #beginData(): boolean {
    this.#digitCount = 0;
    return this.#transition(this.#size === 0 ? State.TrailerStart : State.Data);
  }

  #stepTrailer(byte: number): boolean {
    this.#state = State.Trailer;
    const isValid = this.#isTrailerNamed ? isFieldValue(byte) : byte === COLON || isToken(byte);
    if (byte === COLON) this.#isTrailerNamed = true;
    return isValid && ++this.#trailerCount <= TRAILERS_MAX_BYTES;
  }

  #transition(state: State): true {
    this.#state = state;
    return true;
  }
}
