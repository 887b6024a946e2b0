// Caches decoded users and roles, which every request needs when auth is enabled. Hot path.

import type { z } from "zod";
import { decodeJson } from "./go-json.ts";

/** The cache is cleared when it reaches this size. */
const KEPT_LIMIT = 1_024;

/** A caching JSON decoder for one schema. */
export class RecordDecoder<T> {
  readonly #schema: z.ZodType<T>;
  readonly #byText = new Map<string, T | null>();

  constructor(schema: z.ZodType<T>) {
    this.#schema = schema;
  }

  /** Returns the decoded record, or null if it is invalid. Equal inputs share one object. */
  read(text: string): T | null {
    const known = this.#byText.get(text);
    if (known !== undefined) return known;
    const value = decodeJson(text, this.#schema);
    if (this.#byText.size >= KEPT_LIMIT) this.#byText.clear();
    this.#byText.set(text, value);
    return value;
  }
}
