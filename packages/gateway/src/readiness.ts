// Blocks requests until the initial load completes. An empty mirror would report existing keys as missing.

import type { ReadinessLevel, Readiness } from "@kv/server";

/** Makes requests wait for the first snapshot of etcd. */
export class GatewayReadiness implements Readiness {
  isReady = false;
  readonly #timeoutMs: number;
  /** A shared promise would retain every aborted waiter, and etcd may be down for days. */
  readonly #waiting = new Set<() => void>();

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
  }

  becomeReady(): void {
    this.isReady = true;
    for (const admit of this.#waiting) admit();
  }

  wait(_need: ReadinessLevel, signal: AbortSignal): Promise<string | null> {
    if (this.isReady) return Promise.resolve(null);
    return new Promise((resolve) => {
      const end = (rejection: string | null): void => {
        clearTimeout(timer);
        signal.removeEventListener("abort", abort);
        this.#waiting.delete(admit);
        resolve(rejection);
      };
      const admit = (): void => end(null);
      const abort = (): void =>
        end("etcdserver: this gateway is starting and has not loaded etcd's keys yet");
      // Avoid AbortSignal.timeout inside AbortSignal.any: Node can garbage-collect it, and then it never
      // fires.
      const timer = setTimeout(abort, this.#timeoutMs).unref();
      this.#waiting.add(admit);
      signal.addEventListener("abort", abort, { once: true });
      if (signal.aborted) abort();
    });
  }
}
