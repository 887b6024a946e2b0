// A listener that closes aborts the signals of its requests and cuts long answers, and gateways and proxies give a request up at
// that signal. A read can be repeated; the client of a write would not know what became of it.

import { setImmediate as nextTurn } from "node:timers/promises";
import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import type { Clock } from "@kv/server";
import { tellingItsEnd } from "./watched-body.ts";

/** Enough for an election with the default timeouts. */
const WAIT_MAX_MS = 2_000;

/** The writes that are not answered yet. */
export class OwedAnswers {
  readonly #clock: Pick<Clock, "after">;
  #count = 0;
  #onNone: (() => void) | null = null;

  constructor(clock: Pick<Clock, "after">) {
    this.#clock = clock;
  }

  /** `handler`, with its writes counted. Hot path. */
  counting(handler: HttpHandler): HttpHandler {
    return (request) =>
      request.method === "GET" || request.method === "HEAD"
        ? handler(request)
        : this.#answer(handler, request);
  }

  /** Resolves when there is none, or after two seconds. */
  async given(): Promise<void> {
    if (this.#count === 0) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#onNone = resolve;
    const cancel = this.#clock.after(WAIT_MAX_MS, resolve);
    await promise;
    cancel();
    await nextTurn(); // the engine has yet to write the end of the last one
  }

  async #answer(handler: HttpHandler, request: HttpRequest): Promise<HttpResponse> {
    let isOwed = true;
    const settle = (): void => {
      if (isOwed && --this.#count === 0) this.#onNone?.();
      isOwed = false;
    };
    this.#count++;
    try {
      return tellingItsEnd(await handler(request), settle);
    } catch (error) {
      settle();
      throw error;
    }
  }
}
