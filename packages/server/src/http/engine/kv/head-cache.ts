// Clients send the same head again and again, with another path. What followed the path in a GET that was read and
// answered in the ordinary way need not be read again: if the next request ends with the same bytes, only its path
// is new. Hot path.

import type { HttpResponse } from "@kv/rafthttp/http";
import { assert } from "../../../assert.ts";
import { HEAD_SIZE_MAX_BYTES } from "../limits.ts";
import { areSafe, writeWhole, type AnswerForm } from "./answer.ts";
import type { Output } from "./output.ts";
import type { RequestHead } from "./request-head.ts";

const START = "GET ";
const G = 0x47;

const KEPT_ALIVE: AnswerForm = Object.freeze({ isHead: false, isHttp10: false, isKeepAlive: true });

type Again = NonNullable<HttpResponse["again"]>;

/** The last GET of a connection that may be repeated. */
export class Repeats {
  #ending = "";
  #again: Again | null = null;

  /** `again` answers whatever has the same head but for its path. */
  learn(head: RequestHead, again: Again): void {
    this.#ending = head.behindTarget();
    this.#again = again;
  }

  /** Whether `bytes` are one whole request of that kind and were answered; else they have to be read. */
  answer(bytes: Buffer, output: Output): boolean {
    const ending = this.#ending;
    const pathEnd = bytes.length - ending.length;
    if (this.#again === null || bytes[0] !== G || pathEnd <= START.length) return false;
    if (bytes.length > HEAD_SIZE_MAX_BYTES) return false;
    const text = bytes.toString("latin1");
    if (!text.startsWith(START) || !text.endsWith(ending)) return false;
    const response = this.#again(text.slice(START.length, pathEnd));
    if (response === null || !areSafe(response.headers)) return false;
    output.beginAnswer();
    const written = writeWhole(output, KEPT_ALIVE, response, response.body);
    assert(written === null, "the answer to a repeated request is short");
    return true;
  }
}
