// Fast path for repeated GETs. Clients send the same head many times with different paths. If the bytes after
// the path match those of a GET that was already parsed and served, only the path needs parsing. Hot path.

import type { HttpResponse } from "@kv/rafthttp/http";
import { assert } from "@kv/shared/assert";
import { HEAD_SIZE_MAX_BYTES } from "../limits.ts";
import { areSafe, writeWhole, type ResponseFormat } from "./response-writer.ts";
import type { Output } from "./output.ts";
import type { RequestHead } from "./request-head.ts";

const START = "GET ";
const G = 0x47;

const KEPT_ALIVE: ResponseFormat = Object.freeze({ isHead: false, isHttp10: false, isKeepAlive: true });

type Again = NonNullable<HttpResponse["again"]>;

/** Caches the last GET of a connection that is eligible for the fast path. */
export class HeadCache {
  #ending = "";
  #again: Again | null = null;

  /** Remembers `head`. `again` serves later requests that differ from it only in the path. */
  learn(head: RequestHead, again: Again): void {
    this.#ending = head.afterTarget();
    this.#again = again;
  }

  /** Serves `bytes` if they are exactly one matching request. Returns false if the caller must parse them. */
  serve(bytes: Buffer, output: Output): boolean {
    const ending = this.#ending;
    const pathEnd = bytes.length - ending.length;
    if (this.#again === null || bytes[0] !== G || pathEnd <= START.length) return false;
    if (bytes.length > HEAD_SIZE_MAX_BYTES) return false;
    const text = bytes.toString("latin1");
    if (!text.startsWith(START) || !text.endsWith(ending)) return false;
    const response = this.#again(text.slice(START.length, pathEnd));
    if (response === null || !areSafe(response.headers)) return false;
    output.beginResponse();
    const written = writeWhole(output, KEPT_ALIVE, response, response.body);
    assert(written === null, "the answer to a repeated request is short");
    return true;
  }
}
