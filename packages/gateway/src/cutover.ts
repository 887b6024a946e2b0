// Routes requests to the v2 or v3 API during a migration, and holds writes during the cutover.

import { setTimeout as delay } from "node:timers/promises";
import type { ControlKeys } from "./cache/control-keys.ts";

/**
 * The API that serves a request: "v3" is this gateway's mirror of the v3 keys, and "v2" is etcd's own v2 API.
 */
export type Api = "v2" | "v3";

export interface GateDeps {
  /** The longest time that a request is held, in milliseconds. */
  readonly timeoutMs: number;
  /** Whether the gateway is registered in etcd, so that a migration would wait for it. */
  readonly isRegistered: () => boolean;
  /** Called once per hold, when no request is in flight. */
  readonly onDrained: (heldAt: number) => void;
  readonly onSwitch: (api: Api) => void;
}

/** Admits requests that may change keys or must not read stale ones. */
export class Gate {
  /** The API that serves non-quorum reads. */
  api: Api = "v3";
  readonly #deps: GateDeps;
  #heldAt = 0;
  #inflightCount = 0;
  #opened = Promise.withResolvers<void>();
  #switched = new AbortController();

  constructor(deps: GateDeps) {
    this.#deps = deps;
  }

  /**
   * Aborts when the serving API changes. Each switch creates a new signal, so read this for every request.
   */
  get switched(): AbortSignal {
    return this.#switched.signal;
  }

  /**
   * Returns the API that must serve the request. Call `leave` when the request is done. Returns null if the
   * request must be rejected, because a hold has lasted too long or a migration could run unnoticed.
   */
  enter(): Api | null | Promise<Api | null> {
    if (this.#heldAt !== 0) return this.#wait();
    if (this.api === "v2" && !this.#deps.isRegistered()) return null;
    this.#inflightCount++;
    return this.api;
  }

  /** Marks an admitted request as completed or aborted. */
  leave(): void {
    this.#inflightCount--;
    this.#maybeReportDrained();
  }

  /**
   * Updates the gate from the control keys in etcd.
   *
   * @internal
   */
  follow({ servesV2, heldAt }: ControlKeys): void {
    const api = servesV2 ? "v2" : "v3";
    if (api === this.api && heldAt === this.#heldAt) return;
    if (api !== this.api) {
      this.api = api;
      this.#switched.abort();
      this.#switched = new AbortController();
      this.#deps.onSwitch(api);
    }
    this.#heldAt = heldAt;
    if (heldAt !== 0) return this.#maybeReportDrained();
    this.#opened.resolve();
    this.#opened = Promise.withResolvers();
  }

  async #wait(): Promise<Api | null> {
    const timer = new AbortController();
    const isTimedOut = delay(this.#deps.timeoutMs, true, { signal: timer.signal }).catch(() => false);
    if ((await Promise.race([this.#opened.promise, isTimedOut])) === true) return null;
    timer.abort();
    return this.enter();
  }

  #maybeReportDrained(): void {
    if (this.#heldAt !== 0 && this.#inflightCount === 0) this.#deps.onDrained(this.#heldAt);
  }
}
