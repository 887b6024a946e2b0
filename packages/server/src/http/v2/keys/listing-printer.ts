// Serializes a directory listing incrementally. The output is identical to that of write-key-event.ts, but is
// produced node by node, and each directory's key prefix is built only once.

import type { ListingSink, NodeFields } from "@kv/store";
import { formatTimestamp, quoteJson, textOrRawOf, valueLengthOf } from "@kv/store/internal";
import { quotedSlices } from "../../encoding/quoted-text.ts";
import { SLICE_UNITS } from "../../../scheduling/time-slicing.ts";
import { KEYS_NAMESPACE } from "../../../entries/v2/request.ts";

/** Buffered text is encoded when it reaches this length. */
const CHUNK_CHARS = 65_536;

/** Serializes one listing. */
export class ListingPrinter implements ListingSink {
  /** The escaped key prefix of each open directory, such as `{"key":"/a/b/`. */
  readonly #keyPrefixes: string[] = [];
  readonly #rootKey: string;
  readonly #chunks: Uint8Array[] = [];
  /** Output that follows `#chunks` once the pending large values are quoted. */
  #late: (Uint8Array | Generator<Uint8Array, void, void>)[] = [];
  #text = '{"action":"get","node":';
  /** The text to emit before the next node. */
  #separator = "";
  #hasTtl = false;
  #sizeBytes = 0;

  /** `path` is the directory's path in the store. */
  constructor(path: string) {
    this.#rootKey = path.slice(KEYS_NAMESPACE.length);
  }

  /** Whether any node so far has a TTL, which makes the output time-dependent. */
  get hasTtl(): boolean {
    return this.#hasTtl;
  }

  /** The size of the output that has been encoded so far. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  file(name: string, fields: NodeFields, ttl: number): void {
    const key = `${this.#separator}${this.#keyPrefixes.at(-1) ?? ""}${escaped(name)}"`;
    const time = fields.expiration === null ? "" : this.#time(fields.expiration, ttl);
    this.#separator = ",";
    if (valueLengthOf(fields) > SLICE_UNITS) {
      this.#text += `${key},"value":`;
      this.#encode();
      this.#late.push(quotedSlices(textOrRawOf(fields) ?? ""));
      this.#text = time + indexes(fields);
    } else this.#text += `${key},"value":${quoteJson(fields.value)}${time}${indexes(fields)}`;
  }

  enter(name: string, fields: NodeFields, ttl: number): void {
    const above = this.#keyPrefixes.at(-1);
    const keyPrefix = above === undefined ? `{"key":"${escaped(this.#rootKey)}` : above + escaped(name);
    // Clients see the root with an empty key, which is omitted.
    const isRoot = above === undefined && this.#rootKey === "";
    this.#text += this.#separator + (isRoot ? '{"dir":true' : `${keyPrefix}","dir":true`);
    if (fields.expiration !== null) this.#text += this.#time(fields.expiration, ttl);
    this.#keyPrefixes.push(`${keyPrefix}/`);
    this.#separator = ',"nodes":[';
  }

  leave(fields: NodeFields): void {
    // If the separator is still the one for a first child, the directory is empty.
    this.#text += (this.#separator === "," ? "]" : "") + indexes(fields);
    this.#keyPrefixes.pop();
    this.#separator = ",";
  }

  /** Encodes the buffered text if it is long enough. Called between slices. */
  cut(): void {
    if (this.#text.length >= CHUNK_CHARS) this.#encode();
  }

  /** Whether `quote` has work left. */
  get isQuoting(): boolean {
    return this.#late.length > 0;
  }

  /**
   * Quotes one slice of a very large value. Must be called until it returns false before more nodes are
   * added.
   */
  quote(): boolean {
    for (const [n, next] of this.#late.entries()) {
      if (next instanceof Uint8Array) {
        this.#add(next);
        continue;
      }
      const { done, value } = next.next();
      if (done === true) continue;
      this.#add(value);
      this.#late = this.#late.slice(n);
      return true;
    }
    this.#late = [];
    return false;
  }

  /** Returns the complete output and its size. `isQuoting` must be false. */
  finish(): { readonly chunks: readonly Uint8Array[]; readonly sizeBytes: number } {
    this.#text += "}\n";
    this.#encode();
    return { chunks: this.#chunks, sizeBytes: this.#sizeBytes };
  }

  #time(expiration: bigint, ttl: number): string {
    this.#hasTtl = true;
    return `,"expiration":"${formatTimestamp(expiration)}"${ttl === 0 ? "" : `,"ttl":${ttl}`}`;
  }

  /** Encodes into an unpooled buffer, because a cached chunk must not retain a slab of Node's buffer pool. */
  #encode(): void {
    const chunk = Buffer.allocUnsafeSlow(Buffer.byteLength(this.#text));
    chunk.write(this.#text);
    this.#text = "";
    if (this.#late.length > 0) this.#late.push(chunk);
    else this.#add(chunk);
  }

  #add(chunk: Uint8Array): void {
    this.#chunks.push(chunk);
    this.#sizeBytes += chunk.length;
  }
}

/** Returns the end of a node. Zero indexes, as on the root of a new store, are omitted. */
function indexes({ modifiedIndex, createdIndex }: NodeFields): string {
  const modified = modifiedIndex === 0 ? "" : `,"modifiedIndex":${modifiedIndex}`;
  return `${modified}${createdIndex === 0 ? "" : `,"createdIndex":${createdIndex}`}}`;
}

function escaped(text: string): string {
  return quoteJson(text).slice(1, -1);
}
