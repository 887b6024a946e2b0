// Signs and verifies the tokens of the v3 API. Hot path.
//
// A token is `NAME.INDEX.SIGNATURE`. Members keep no list of tokens, and a token does not expire. The signature covers
// the user's password hash, whose salt is new for every password, so setting a password or deleting the user revokes
// it. It also covers the cluster ID, because kv 1.2 restores a cluster with the same key.

import { createHmac, timingSafeEqual } from "node:crypto";
import { bytesToText, textToBytes } from "@kv/store";
import type { User } from "../accounts/user.ts";

const TOKEN = /^(?:Bearer )?([\w-]+)\.(\d{1,16})\.([\w-]{43})$/i;

/** What valid signatures have signed. A call is authenticated after each wait, and an HMAC costs as much as a read. */
const verified = new Map<
  string,
  Pick<User, "name" | "password"> & { readonly key: string; readonly index: number }
>();
const VERIFIED_MAX = 1_024;

/** What a token claims. */
export interface Token {
  readonly name: string;
  /** The store index of the member that issued it. A member below that index cannot judge the token yet. */
  readonly index: number;
  readonly signature: string;
}

/** Returns a token for a user whose password has been verified. */
export function signToken(key: string, user: User, index: number): string {
  return `${Buffer.from(textToBytes(user.name)).toString("base64url")}.${index}.${signatureOf(key, user, index)}`;
}

/** The calls of a connection arrive in batches with one token, and parsing it costs about 3% of a Range. */
let lastParsed: { readonly text: string; readonly token: Token | null } = { text: "", token: null };

/** Returns null for text that is not a token. */
export function parseToken(text: string): Token | null {
  if (!isSameText(text, lastParsed.text)) lastParsed = { text, token: parse(text) };
  return lastParsed.token;
}

/** Compares in constant time, because the previous token may be another client's. */
function isSameText(text: string, other: string): boolean {
  if (text.length !== other.length) return false;
  let difference = 0;
  for (let at = 0; at < text.length; at++) difference |= text.charCodeAt(at) ^ other.charCodeAt(at);
  return difference === 0;
}

function parse(text: string): Token | null {
  const [, name, index, signature] = TOKEN.exec(text) ?? [];
  if (name === undefined || signature === undefined) return null;
  return { name: bytesToText(Buffer.from(name, "base64url")), index: Number(index), signature };
}

/** Reports whether a token was issued for the user's current password. */
export function isTokenValid(key: string, user: User, { index, signature }: Token): boolean {
  const { name, password } = user;
  const known = verified.get(signature);
  if (known?.key === key && known.name === name && known.password === password && known.index === index)
    return true;
  if (!timingSafeEqual(Buffer.from(signature), Buffer.from(signatureOf(key, user, index)))) return false;
  if (verified.size >= VERIFIED_MAX) verified.clear();
  verified.set(signature, { key, name, password, index });
  return true;
}

function signatureOf(key: string, { name, password }: User, index: number): string {
  return createHmac("sha256", key)
    .update(JSON.stringify([name, password, index]))
    .digest("base64url");
}
