// Converts between the console's keys and values and the `/kv/` API, which uses base64 for invalid UTF-8.

import { decodeKey, encodeKey } from "../keys/path.ts";
import type { EventNode } from "../live/messages.ts";

/** A node as the `/kv/` API returns it. */
export type WireNode = EventNode & { readonly keyBase64?: string };

/** Decodes a node's key, so that it matches the names in a listing. */
export function fromWire(node: WireNode): EventNode {
  if (node.keyBase64 === undefined) return node;
  return { ...node, key: keyFromBase64(node.keyBase64) };
}

export function keyFromBase64(text: string): string {
  return decodeKey(escapeBytes(fromBase64(text)));
}

/** Returns the field that identifies a key in a request body. */
export function keyField(key: string): { readonly key: string } | { readonly keyBase64: string } {
  if (key.isWellFormed()) return { key };
  const bytes = encodeKey(key).replace(/%(..)/g, (_, hex: string) => String.fromCharCode(Number(`0x${hex}`)));
  return { keyBase64: btoa(bytes) };
}

/** Returns the field that carries a value in a request body. */
export function valueField(value: string | Uint8Array): object {
  if (typeof value === "string") return { value: value.toWellFormed() };
  return { valueBase64: toBase64(value) };
}

export function toBase64(bytes: Uint8Array): string {
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

export function fromBase64(text: string): Uint8Array {
  return Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
}

/** Percent-encodes every byte. */
export function escapeBytes(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => `%${byte.toString(16).padStart(2, "0")}`).join("");
}
