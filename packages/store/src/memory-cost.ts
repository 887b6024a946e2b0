// Estimates the memory that nodes and events occupy. The estimate depends only on the content and the feature level, so
// it is the same on every member, and it does not distinguish heap strings from external strings.
//
// The constants were measured with V8's heap space statistics after a full GC, on 64-bit Node.js 26.

import { storedValueOf } from "./binary-extern.ts";
import { OBJECT_BYTES, RawValue, type StoredValue } from "./binary-value.ts";
import type { StoreEvent } from "./event.ts";
import type { NodeExtern } from "./node-extern.ts";
import type { StoreNode } from "./node.ts";

/** A file without the characters of its name and value: 150 bytes, plus a TTL or lease and a sliced-string header. */
export const FILE_BYTES = 220;

/** A directory without the characters of its name: a node and its child table. */
export const DIRECTORY_BYTES = 400;

/** A lease without its owner's name: the record, its ID, its index entries and a small set of files. */
export const LEASE_BYTES = 400;

/** An event with two nodes, without the characters of their keys and values. */
export const EVENT_BYTES = 400;

/** Shorter strings count two bytes per UTF-16 unit without being inspected. */
const INSPECTED_UNITS = 128;

/** V8 stores a string with such a character in two bytes per unit. It does not scan a one-byte string for it. */
const TWO_BYTE_CHARACTER = /[\u0100-\uffff]/;

/** V8 packs objects of up to half a page into pages of this size, and never splits an object across pages. */
const PAGE_BYTES = 256 * 1024;
const PAGE_HEADER_BYTES = 1_024;

/** Shorter strings leave less than 2 % of a page unused. */
const PACKED_BYTES = 4_096;

/** A larger object is mapped on its own: a header, rounded up to pages of the operating system. */
const LARGE_OBJECT_OVERHEAD_BYTES = 8_192;

/** Returns the bytes that the characters of a string occupy, including the page space that they leave unusable. */
export function stringBytes(text: string): number {
  return storedBytes(text);
}

/**
 * Returns `stringBytes` of a value's text, or less for a raw value. The text of a binary value has a stray byte, which
 * takes two bytes.
 */
export function storedBytes(value: StoredValue): number {
  const { length } = value;
  if (length < INSPECTED_UNITS) return 2 * length;
  const textBytes = pagedBytes(
    typeof value !== "string" || TWO_BYTE_CHARACTER.test(value) ? 2 * length : length,
  );
  return value instanceof RawValue
    ? Math.min(textBytes, OBJECT_BYTES + pagedBytes(value.content.length))
    : textBytes;
}

function pagedBytes(sizeBytes: number): number {
  if (sizeBytes < PACKED_BYTES) return sizeBytes;
  if (sizeBytes > PAGE_BYTES / 2) return sizeBytes + LARGE_OBJECT_OVERHEAD_BYTES;
  return Math.ceil(PAGE_BYTES / Math.floor((PAGE_BYTES - PAGE_HEADER_BYTES) / sizeBytes));
}

/**
 * Returns the cost of a node without its children.
 *
 * The path of the parent counts although the node does not store it, because snapshots and listings repeat it.
 */
export function nodeBytes({ name, parent, stored, children }: StoreNode): number {
  const pathBytes = (parent?.children?.pathLength ?? 0) + stringBytes(name);
  return pathBytes + (children === null ? FILE_BYTES + storedBytes(stored) : DIRECTORY_BYTES);
}

/** Returns the cost of an event. A value that the event shares with the tree counts again, as it does in a snapshot. */
export function eventBytes({ node, prevNode }: StoreEvent): number {
  return EVENT_BYTES + externBytes(node) + (prevNode === null ? 0 : externBytes(prevNode));
}

function externBytes(node: NodeExtern): number {
  return stringBytes(node.key) + storedBytes(storedValueOf(node) ?? "");
}
