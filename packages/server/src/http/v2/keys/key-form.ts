// Parses the parameters of a key request from its form body and query, in one pass without regular
// expressions or maps. Hot path.

import { findBadEscape } from "@kv/http/internal";
import { ErrorCode, EtcdError } from "@kv/store";
import {
  decodeFormText,
  decodeFormTextInSlices,
  describeBadEscape,
  findBadEscapeInSlices,
} from "../../encoding/percent.ts";
import { flatCopy } from "@kv/shared/flat-string";
import { SLICE_UNITS } from "../../../scheduling/time-slicing.ts";

/** Maximum parameters in query and body combined. Clients send at most a dozen; etcd has no limit. */
const PARAMETERS_MAX = 10_000;

/** Length of the longest known name with every character escaped. */
const NAME_MAX_CHARS = "noValueOnSuccess".length * 3;

/** A very long value may retain this much of the rest of its form without being copied. */
const FORM_REST_UNITS = 4_096;

/**
 * The decoded known parameters, null if absent. The body takes precedence over the query, and the first
 * occurrence wins.
 */
export class KeyForm {
  value: string | null = null;
  ttl: string | null = null;
  expiresBy: string | null = null;
  dir: string | null = null;
  prevExist: string | null = null;
  prevValue: string | null = null;
  prevIndex: string | null = null;
  refresh: string | null = null;
  recursive: string | null = null;
  sorted: string | null = null;
  quorum: string | null = null;
  wait: string | null = null;
  waitIndex: string | null = null;
  stream: string | null = null;
  noValueOnSuccess: string | null = null;
  /** The UTF-8 bytes of very long values, if decoding produced them anyway. */
  encodedTexts: Map<string, Uint8Array> | null = null;
  #count = 0;
  #formUnits = 0;

  /**
   * Parses the latin1 string `a=b&c=d` and sets the parameters that are still unset.
   *
   * @throws {EtcdError} 210 for an invalid escape, an unescaped semicolon or too many parameters.
   */
  read(raw: string): void {
    this.#formUnits = raw.length;
    for (let start = 0; start < raw.length;) {
      const ampersand = raw.indexOf("&", start);
      const end = ampersand < 0 ? raw.length : ampersand;
      if (end > start) this.#readPair(raw.slice(start, end));
      start = end + 1;
    }
  }

  /** Like `read`, but yields after each slice of a long input. */
  *readInSlices(raw: string): Generator<void, void, void> {
    let weight = 0;
    this.#formUnits = raw.length;
    for (let start = 0; start < raw.length;) {
      const ampersand = raw.indexOf("&", start);
      const end = ampersand < 0 ? raw.length : ampersand;
      if (end - start > SLICE_UNITS) yield* this.#readLongPair(raw.slice(start, end));
      else if (end > start) this.#readPair(raw.slice(start, end));
      weight += end - start;
      start = end + 1;
      if (weight < SLICE_UNITS) continue;
      weight = 0;
      yield;
    }
  }

  #readPair(pair: string): void {
    this.#check(pair, findBadEscape(pair));
    const equals = pair.indexOf("=");
    const nameEnd = equals < 0 ? pair.length : equals;
    if (nameEnd > NAME_MAX_CHARS) return; // unknown name; its escapes were checked above
    const name = decodeFormText(pair.slice(0, nameEnd));
    this.#offer(name, equals < 0 ? "" : pair.slice(equals + 1), decodeFormText);
  }

  *#readLongPair(pair: string): Generator<void, void, void> {
    this.#check(pair, yield* findBadEscapeInSlices(pair));
    const equals = pair.slice(0, NAME_MAX_CHARS + 1).indexOf("=");
    if (equals < 0) return;
    const { text, bytes } = yield* decodeFormTextInSlices(pair.slice(equals + 1));
    if (bytes !== null) (this.encodedTexts ??= new Map()).set(text, bytes);
    this.#offer(decodeFormText(pair.slice(0, equals)), text, asItIs);
  }

  #check(pair: string, badEscape: number): void {
    if (++this.#count > PARAMETERS_MAX) throw invalidForm(`more than ${PARAMETERS_MAX} parameters`);
    if (pair.includes(";")) throw invalidForm("invalid semicolon separator in query");
    // An escape cannot span the equals sign, so the pair can be checked as a whole.
    if (badEscape >= 0) throw invalidForm(describeBadEscape(cutAtEquals(pair, badEscape), badEscape));
  }

  #offer(name: string, raw: string, decode: (raw: string) => string): void {
    switch (name) {
      case "value":
        this.value ??= this.#withoutForm(decode(raw), raw);
        return;
      case "ttl":
        this.ttl ??= decode(raw);
        return;
      case "expiresBy":
        this.expiresBy ??= decode(raw);
        return;
      case "dir":
        this.dir ??= decode(raw);
        return;
      case "prevExist":
        this.prevExist ??= decode(raw);
        return;
      case "prevValue":
        this.prevValue ??= decode(raw);
        return;
      case "prevIndex":
        this.prevIndex ??= decode(raw);
        return;
      case "refresh":
        this.refresh ??= decode(raw);
        return;
      case "recursive":
        this.recursive ??= decode(raw);
        return;
      case "sorted":
        this.sorted ??= decode(raw);
        return;
      case "quorum":
        this.quorum ??= decode(raw);
        return;
      case "wait":
        this.wait ??= decode(raw);
        return;
      case "waitIndex":
        this.waitIndex ??= decode(raw);
        return;
      case "stream":
        this.stream ??= decode(raw);
        return;
      case "noValueOnSuccess":
        this.noValueOnSuccess ??= decode(raw);
        return;
      // Unknown names are ignored, but their escapes have been checked.
    }
  }

  /**
   * Copies a value out of its form. A substring retains its parent string, so a form with an equally long
   * `prevValue` would double the memory of the stored value.
   */
  #withoutForm(value: string, raw: string): string {
    if (value.length <= SLICE_UNITS) return value === raw ? flatCopy(value) : value;
    if (this.#formUnits - raw.length <= FORM_REST_UNITS || value !== raw) return value;
    // A non-ASCII value was decoded into a new string already, and latin1 could not represent it.
    return Buffer.byteLength(value) === value.length
      ? Buffer.from(value, "latin1").toString("latin1")
      : value;
  }
}

function asItIs(text: string): string {
  return text;
}

/** Returns the error for a malformed form. */
export function invalidForm(cause: string): EtcdError {
  return new EtcdError(ErrorCode.InvalidForm, cause, 0);
}

/**
 * Names and values are decoded separately, so an escape truncated by the equals sign is reported without it.
 */
function cutAtEquals(pair: string, badEscape: number): string {
  const equals = pair.indexOf("=");
  return equals > badEscape ? pair.slice(0, equals) : pair;
}
