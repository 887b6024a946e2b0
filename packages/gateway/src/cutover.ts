// Which API answers clients while keys are moved between v2 and v3, and the moment in which nobody may write. Hot path.

import { setTimeout as delay } from "node:timers/promises";
import type { Notices } from "./notices.ts";

/** Where a request is answered: by this gateway from v3 keys, or by etcd's own v2 API. */
export type Api = "v2" | "v3";

export interface GateDeps {
  /** How long a request is held at most. */
  readonly timeoutMs: number;
  /** Whether who moves keys waits for this gateway, as it would have to. */
  readonly isWaitedFor: () => boolean;
  /** Told once for each hold, when no request is inside. */
  readonly onStill: (heldAt: number) => void;
  readonly onSwitch: (api: Api) => void;
}

/** What every request has to pass that may change keys or must not see old ones. */
export class Gate {
  /** Where requests are answered that only read. */
  api: Api = "v3";
  readonly #deps: GateDeps;
  #heldAt = 0;
  #inside = 0;
  #opened = Promise.withResolvers<void>();
  #switched = new AbortController();

  constructor(deps: GateDeps) {
    this.#deps = deps;
  }

  /** Aborted when requests are answered elsewhere from then on. It is another one after that: ask for it with each request. */
  get switched(): AbortSignal {
    return this.#switched.signal;
  }

  /**
   * Says where the request is answered; `leave` must follow when it was. null: nowhere now, because keys are being moved
   * for long, or might be.
   */
  enter(): Api | null | Promise<Api | null> {
    if (this.#heldAt !== 0) return this.#wait();
    if (this.api === "v2" && !this.#deps.isWaitedFor()) return null;
    this.#inside++;
    return this.api;
  }

  /** A request that has entered was answered, or never will be. */
  leave(): void {
    this.#inside--;
    this.#maybeTell();
  }

  /**
   * Goes by what etcd says now.
   *
   * @internal
   */
  follow({ servesV2, heldAt }: Notices): void {
    const api = servesV2 ? "v2" : "v3";
    if (api === this.api && heldAt === this.#heldAt) return;
    if (api !== this.api) {
      this.api = api;
      this.#switched.abort();
      this.#switched = new AbortController();
      this.#deps.onSwitch(api);
    }
    this.#heldAt = heldAt;
    if (heldAt !== 0) return this.#maybeTell();
    this.#opened.resolve();
    this.#opened = Promise.withResolvers();
  }

  async #wait(): Promise<Api | null> {
    const timer = new AbortController();
    const isOver = delay(this.#deps.timeoutMs, true, { signal: timer.signal }).catch(() => false);
    if ((await Promise.race([this.#opened.promise, isOver])) === true) return null;
    timer.abort();
    return this.enter();
  }

  #maybeTell(): void {
    if (this.#heldAt !== 0 && this.#inside === 0) this.#deps.onStill(this.#heldAt);
  }
}
