// Connects a request that has a write ID with its proposals, each of which gets a tag.
//
// The write is stored on the request under a symbol, so that no layer has to pass it on. A handler says which proposal
// completes the write. If none does, http/middleware/write-ids.ts records the handler's response.

import { crc32 } from "node:zlib";
import type { HttpResponse } from "@kv/rafthttp/http";
import { assert } from "@kv/shared/assert";
import type { WriteId } from "@kv/store/internal";
import type { RequestContext } from "../api/server-api.ts";
import type { Proposal } from "../entries/kinds.ts";
import type { OnceTag, Verdict } from "../entries/once/once-tag.ts";
import type { Outcome } from "../entries/once/outcome.ts";

const WRITE = Symbol("pending write");

const NO_READS: readonly string[] = [];
const NEVER_ABORTED = new AbortController().signal;

interface Carrier {
  [WRITE]?: PendingWrite;
}

/** The parts of a write ID that the client sends. */
export type SentId = Pick<WriteId, "session" | "number" | "firstPending" | "since">;

/** One copy of a client's write, while this member serves it. */
export class PendingWrite {
  /** Set by the last of its entries that had a verdict. */
  verdict: Verdict | null = null;
  /** Builds the response from an entry's outcome. While it is set, a proposal completes the write. */
  replay: ((outcome: Outcome) => HttpResponse | Promise<HttpResponse>) | null = null;
  /** See `OnceTag`. */
  checkCount: number | null = null;
  readonly #sent: SentId;
  readonly #headSum: number;
  readonly #user: () => string | null;
  #bodySum: number | null = null;
  #response: string | null = null;

  /** Attaches the write to `request`. `head` has all that selects the request's effect, apart from its body. */
  constructor(request: object, sent: SentId, head: string, user: () => string | null) {
    this.#sent = sent;
    this.#headSum = crc32(head);
    this.#user = user;
    (request as Carrier)[WRITE] = this;
  }

  /** Makes the body part of what a repeat must match. The checksum is replicated, so omit a body that has a password. */
  addBody(body: string): void {
    this.#bodySum = crc32(body);
  }

  /** Returns the tag for one of the write's proposals, or for none. */
  tag(request?: Proposal): OnceTag {
    const { session, number, firstPending, since } = this.#sent;
    return {
      session,
      number,
      firstPending,
      since,
      user: this.#user(),
      headSum: this.#headSum,
      bodySum: this.#bodySum,
      completes: this.replay !== null || this.#response !== null,
      checkCount: this.checkCount,
      reads: request?.method === "TXN" ? request.reads : NO_READS,
      response: this.#response,
      listener: this,
    };
  }

  /** Returns a context without access guards, whose proposals belong to this write. */
  context(): RequestContext {
    const context: RequestContext & Carrier = { signal: NEVER_ABORTED, [WRITE]: this };
    return context;
  }

  /** Makes `response` the outcome of the next proposal that succeeds. */
  respondWith(response: HttpResponse): void {
    const { status, headers, body } = response;
    assert(body === null || typeof body === "string", "a recorded response is text");
    this.#response = JSON.stringify({ status, headers, body });
    this.checkCount = null;
  }
}

/** Returns the write of a request or context, or undefined if it has no write ID. */
export function pendingWriteOf(context: object | null | undefined): PendingWrite | undefined {
  return (context as Carrier | null | undefined)?.[WRITE];
}

/** Returns the context for the proposal that completes a request, whose response is known in advance. */
export function completing(request: object, response: HttpResponse): RequestContext | undefined {
  const write = pendingWriteOf(request);
  write?.respondWith(response);
  return write?.context();
}

/** Runs proposals that only prepare a write. */
export async function preparing<T>(context: object | undefined, step: () => Promise<T>): Promise<T> {
  const write = pendingWriteOf(context);
  if (write === undefined) return step();
  const { replay } = write;
  write.replay = null;
  try {
    return await step();
  } finally {
    write.replay = replay;
  }
}
