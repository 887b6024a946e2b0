// Long values in answers. Quoting 64 KB costs more than all the rest of a request, so it is remembered which versions of
// a value are quoted as they are, and the bytes of others are kept when they are shown again. Not when they are shown for
// the first time: fresh memory costs more than quoting. Hot path.

import { quoteJson, type NodeExtern, type StoreEvent } from "@kv/store";
import { sizeOf } from "../engine/response-body.ts";
import { EventLines } from "./event-lines.ts";
import { KeptBodies } from "./kept-bodies.ts";
import { quotedSlices, quotedText } from "./quoted-text.ts";
import { SLICE_UNITS } from "./slices.ts";
import { keyEventJson, keyEventPieces } from "./write-key-event.ts";

/** So long that found bytes are clearly cheaper than printed ones (pnpm bench); few of them fill the room. */
const LONG_VALUE_UNITS = 16_384;

/** What it takes to remember a version. */
const VERSION_BYTES = 256;

/** For one key these two tell a version of its value from all others, on every member alike. */
interface Version {
  readonly modifiedIndex: number;
  readonly createdIndex: number;
}

/** The version of a file's value that was shown last. */
interface Kept extends Version {
  /** `plain`: the value between quotation marks. `once`: not kept, it was shown once. */
  readonly quoted: Quoted | "plain" | "once";
  /** Of what is kept; after `once`, of what would be. */
  readonly sizeBytes: number;
}

/** A version that is being quoted, for all who want it meanwhile. */
interface Coming extends Version {
  readonly quoted: Promise<Quoted>;
}

type Quoted = readonly Uint8Array[];
type Pieces = readonly (string | Uint8Array)[];
type LongNode = NodeExtern & { readonly value: string };

/** The bodies of answers, and of events for watchers. */
export class LongValues {
  /** For events that are not very long. */
  readonly lines: EventLines = new EventLines();
  readonly #kept = new KeptBodies<Kept>();
  readonly #coming = new Map<string, Coming>();

  /** The body for an event: text or, with a long value, pieces that must not be changed. Promised where it takes time. */
  body(event: StoreEvent): string | Pieces | Promise<Pieces> {
    const { node, prevNode } = event;
    if (!isLong(node) && (prevNode === null || !isLong(prevNode))) return keyEventJson(event);
    // The value before comes first: the other one takes its place.
    const prevQuoted = prevNode === null || !isLong(prevNode) ? null : this.#quoted(prevNode, false);
    const quoted = isLong(node) ? this.#quoted(node, true) : null;
    return quoted instanceof Promise || prevQuoted instanceof Promise
      ? bodyLater(event, quoted, prevQuoted)
      : keyEventPieces(event, quoted, prevQuoted);
  }

  #quoted(node: LongNode, mayComeAgain: boolean): Pieces | Promise<Quoted> {
    const { key, value } = node;
    const last = this.#kept.find(key);
    const kept = last !== null && isVersionOf(last, node) ? last.quoted : null;
    if (kept === "plain") return ['"', value, '"'];
    if (kept !== null && kept !== "once") return kept;
    if (value.length > SLICE_UNITS) return this.#quotedLater(node, mayComeAgain);
    if (kept === "once" && mayComeAgain) return this.#keep(node, [...quotedSlices(value)]);
    const quoted = quoteJson(value);
    if (mayComeAgain) this.#remember(node, quoted);
    return [quoted];
  }

  #quotedLater(node: LongNode, mayComeAgain: boolean): Promise<Quoted> {
    const coming = this.#coming.get(node.key);
    if (coming !== undefined && isVersionOf(coming, node)) return coming.quoted;
    const quoted = Promise.resolve(quotedText(node.value));
    return mayComeAgain ? this.#share(node, quoted) : quoted;
  }

  async #share(node: LongNode, quoted: Promise<Quoted>): Promise<Quoted> {
    const { key, modifiedIndex, createdIndex } = node;
    const coming = { modifiedIndex, createdIndex, quoted };
    this.#coming.set(key, coming);
    const pieces = await quoted;
    if (this.#coming.get(key) !== coming) return pieces; // there is a later version
    this.#coming.delete(key);
    return this.#keep(node, pieces);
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
  quoted: Pieces | Promise<Quoted> | null,
  prevQuoted: Pieces | Promise<Quoted> | null,
): Promise<Pieces> {
  const [value, prevValue] = await Promise.all([quoted, prevQuoted]);
  return keyEventPieces(event, value, prevValue);
}

/** Whether printing an event would hold the event loop for long. */
export function isVeryLong({ node, prevNode }: StoreEvent): boolean {
  return lengthOf(node) > SLICE_UNITS || (prevNode !== null && lengthOf(prevNode) > SLICE_UNITS);
}

function isLong(node: NodeExtern): node is LongNode {
  return lengthOf(node) >= LONG_VALUE_UNITS;
}

function lengthOf({ value }: NodeExtern): number {
  return value === null ? 0 : value.length;
}
