// Caches the JSON quoting of large values. Quoting 64 KB costs more than the rest of a request, so the cache
// records which versions need no escaping, and keeps the bytes of the others on their second use. It does not
// keep them on first use, because allocation costs more than quoting.

import { sizeOf } from "@kv/http/internal";
import type { NodeExtern, StoreEvent } from "@kv/store";
import { quoteJson, textOrRawOf, valueLengthOf } from "@kv/store/internal";
import { EventLines } from "./event-lines.ts";
import { ResponseCache } from "./response-cache.ts";
import { quotedSlices, quotedText } from "../../encoding/quoted-text.ts";
import { SLICE_UNITS } from "../../../scheduling/time-slicing.ts";
import { keyEventJson, keyEventChunks } from "./write-key-event.ts";

/**
 * Length from which a cache hit is clearly cheaper than quoting (pnpm bench). It also keeps the number of
 * entries small.
 */
const LONG_VALUE_UNITS = 16_384;

/** Approximate memory overhead of a cache entry. */
const VERSION_BYTES = 256;

/** Identifies a version of a key's value, consistently across members. */
interface Version {
  readonly modifiedIndex: number;
  readonly createdIndex: number;
}

/** The most recently served version of a key's value. */
interface Kept extends Version {
  /**
   * The quoted bytes, or `plain` if the value needs no escaping, or `once` if it was served once and is not
   * cached yet.
   */
  readonly quoted: Quoted | "plain" | "once";
  /** Size of the cached data. For `once`, the size that it would have. */
  readonly sizeBytes: number;
}

/** A version that is being quoted, shared by concurrent requests. */
interface InflightQuote extends Version {
  readonly quoted: Promise<Quoted>;
}

type Quoted = readonly Uint8Array[];
type Chunks = readonly (string | Uint8Array)[];
type LongNode = NodeExtern & { readonly value: string };

/** Builds the bodies of responses and watch events. */
export class LargeValues {
  /** Line cache for events that are not very long. */
  readonly lines: EventLines = new EventLines();
  readonly #kept = new ResponseCache<Kept>();
  readonly #inflight = new Map<string, InflightQuote>();
  readonly #sharedBodies = new WeakMap<StoreEvent, WeakRef<Promise<string | Chunks>>>();

  /**
   * Returns the body for an event: a string or, for a large value, chunks that must not be modified. Returns
   * a promise if quoting is time-sliced.
   */
  body(event: StoreEvent): string | Chunks | Promise<Chunks> {
    const { node, prevNode } = event;
    if (!isLong(node) && (prevNode === null || !isLong(prevNode))) return keyEventJson(event);
    // Look up the previous value first, because the new one replaces it in the cache.
    const prevQuoted = prevNode === null || !isLong(prevNode) ? null : this.#quoted(prevNode, false);
    const quoted = isLong(node) ? this.#quoted(node, true) : null;
    return quoted instanceof Promise || prevQuoted instanceof Promise
      ? bodyLater(event, quoted, prevQuoted)
      : keyEventChunks(event, quoted, prevQuoted);
  }

  /**
   * Returns one body for all watchers of an event, for as long as any of them keeps the promise. `body` would
   * quote the previous value for each watcher.
   */
  sharedBody(event: StoreEvent): Promise<string | Chunks> {
    const known = this.#sharedBodies.get(event)?.deref();
    if (known !== undefined) return known;
    const body = Promise.resolve(this.body(event));
    this.#sharedBodies.set(event, new WeakRef(body));
    return body;
  }

  #quoted(node: LongNode, isCacheable: boolean): Chunks | Promise<Quoted> {
    const last = this.#kept.find(node.key);
    const kept = last !== null && isVersionOf(last, node) ? last.quoted : null;
    if (kept === "plain") return ['"', node.value, '"'];
    if (kept !== null && kept !== "once") return kept;
    if (valueLengthOf(node) > SLICE_UNITS) return this.#quotedLater(node, isCacheable);
    const { value } = node;
    if (kept === "once" && isCacheable) return this.#keep(node, [...quotedSlices(value)]);
    const quoted = quoteJson(value);
    if (isCacheable) this.#remember(node, quoted);
    return [quoted];
  }

  #quotedLater(node: LongNode, isCacheable: boolean): Promise<Quoted> {
    const inflight = this.#inflight.get(node.key);
    if (inflight !== undefined && isVersionOf(inflight, node)) return inflight.quoted;
    const quoted = Promise.resolve(quotedText(textOrRawOf(node) ?? ""));
    return isCacheable ? this.#share(node, quoted) : quoted;
  }

  async #share(node: LongNode, quoted: Promise<Quoted>): Promise<Quoted> {
    const { key, modifiedIndex, createdIndex } = node;
    const inflight = { modifiedIndex, createdIndex, quoted };
    this.#inflight.set(key, inflight);
    const chunks = await quoted;
    if (this.#inflight.get(key) !== inflight) return chunks; // superseded by a later version
    this.#inflight.delete(key);
    return this.#keep(node, chunks);
  }

  #keep({ key, modifiedIndex, createdIndex }: LongNode, quoted: Quoted): Quoted {
    this.#kept.keep(key, { modifiedIndex, createdIndex, quoted, sizeBytes: sizeOf(quoted) });
    return quoted;
  }

  #remember({ key, value, modifiedIndex, createdIndex }: LongNode, { length }: string): void {
    const isPlain = length === value.length + 2;
    const [quoted, sizeBytes] = isPlain ? (["plain", VERSION_BYTES] as const) : (["once", length] as const);
    this.#kept.keep(key, { modifiedIndex, createdIndex, quoted, sizeBytes });
  }
}

function isVersionOf(version: Version, node: NodeExtern): boolean {
  return version.modifiedIndex === node.modifiedIndex && version.createdIndex === node.createdIndex;
}

async function bodyLater(
  event: StoreEvent,
  quoted: Chunks | Promise<Quoted> | null,
  prevQuoted: Chunks | Promise<Quoted> | null,
): Promise<Chunks> {
  const [value, prevValue] = await Promise.all([quoted, prevQuoted]);
  return keyEventChunks(event, value, prevValue);
}

/** Reports whether serializing the event in one step would block the event loop for too long. */
export function isVeryLong({ node, prevNode }: StoreEvent): boolean {
  return valueLengthOf(node) > SLICE_UNITS || valueLengthOf(prevNode) > SLICE_UNITS;
}

function isLong(node: NodeExtern): node is LongNode {
  return valueLengthOf(node) >= LONG_VALUE_UNITS;
}
