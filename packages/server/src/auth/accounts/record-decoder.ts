// Caches decoded users and roles, which every request needs when auth is enabled.

import { CACHE_SIZES } from "@kv/http/internal/memory";
import type { z } from "zod";
import { decodeJson } from "./go-json.ts";

/** The cache is cleared when it reaches this size. */
const KEPT_LIMIT = 1_024;
/** Each grant leaves a previous version of its role in the cache, so their total length is limited too. */
const KEPT_UNITS_LIMIT = CACHE_SIZES.accounts;

/** A caching JSON decoder for one schema. */
export class RecordDecoder<T> {
  readonly #schema: z.ZodType<T>;
  readonly #byText = new Map<string, T | null>();
  #keptUnits = 0;

  constructor(schema: z.ZodType<T>) {
    this.#schema = schema;
  }

  /** Returns the decoded record, or null if it is invalid. Equal inputs share one object. */
  read(text: string): T | null {
    const known = this.#byText.get(text);
    if (known !== undefined) return known;
    const value = decodeJson(text, this.#schema);
    if (this.#byText.size >= KEPT_LIMIT || this.#keptUnits >= KEPT_UNITS_LIMIT) {
      this.#byText.clear();
      this.#keptUnits = 0;
    }
    this.#keptUnits += text.length;
    this.#byText.set(text, value);
    return value;
  }
}
