// Logs etcd errors that need an operator, such as newly enabled authentication or an exceeded quota.
// Otherwise only clients would see them.

import type { Logger } from "@kv/server";
import { hintFor } from "../errors.ts";
import { RpcError } from "../etcd/errors.ts";

const REPEAT_MS = 60_000;

/** Logs each kind of authentication or quota error at most once a minute. */
export class EtcdErrorLog {
  readonly #logger: Pick<Logger, "warn">;
  /**
   * When each message was last logged. Tracked per message so that a harmless expired token cannot mask a
   * wrong password.
   */
  readonly #loggedAtMs = new Map<string, number>();

  constructor(logger: Pick<Logger, "warn">) {
    this.#logger = logger;
  }

  /** Logs `error` if it is an authentication or quota error. */
  report(error: unknown): void {
    if (!(error instanceof RpcError) || !(error.isAuthError || error.isNoSpace)) return;
    const nowMs = performance.now();
    if (nowMs - (this.#loggedAtMs.get(error.message) ?? Number.NEGATIVE_INFINITY) < REPEAT_MS) return;
    this.#loggedAtMs.set(error.message, nowMs);
    if (error.isNoSpace) return this.reportNoSpace();
    this.#logger.warn("etcd denied a request from the gateway", {
      code: "etcd-access-denied",
      reason: `${error.message}${hintFor(error)}`,
    });
  }

  reportNoSpace(): void {
    this.#logger.warn("etcd quota exceeded; writes will fail", { code: "etcd-no-space" });
  }
}
