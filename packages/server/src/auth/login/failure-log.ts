// Logs failed logins and denied requests with their source address, because clients get the same error for both.
// A program with a stale password retries many times a second and an attacker tries many names, so each pair of
// user and address gets one line a minute, and the number of pairs is capped.

import type { LogFields, Logger } from "@kv/http";
import { WarningLimiter } from "@kv/rafthttp/internal";
import type { KeyAccess } from "../accounts/role.ts";

const LINES_PER_MINUTE = 20;
const NAME_MAX = 100;
const KEY_MAX = 200;
/** `@kv/client` reads this key to probe a slow member. Any response will do, so a denial is expected. */
export const PROBE_KEY = "/_";

/** The source of a request, as its handler sees it. */
export interface Origin {
  readonly remote: { readonly address: string };
}

type LimitedLog = (source: string, message: string, fields: LogFields) => void;

/** Logs authentication and authorization failures. */
export class AuthFailureLog {
  readonly #logLogin: LimitedLog;
  /** Limited separately, so that a misconfigured program on many machines cannot hide password guessing. */
  readonly #logDenial: LimitedLog;

  /** `now` returns monotonic milliseconds. */
  constructor(logger: Logger, now: () => number) {
    this.#logLogin = limited(logger, "warn", now);
    this.#logDenial = limited(logger, "info", now);
  }

  failedLogin(name: string, reason: string, origin: Origin | null): void {
    const user = name.slice(0, NAME_MAX);
    const from = origin?.remote.address ?? "";
    this.#logLogin(`${from} ${user}`, "login failed", { code: "login-failed", user, reason, from });
  }

  /** Logs why a certificate did not authenticate the user that it names. */
  ignoredCertificate(name: string, reason: string, { remote: { address: from } }: Origin): void {
    const user = name.slice(0, NAME_MAX);
    const fields = { code: "client-cert-user-ignored", user, reason, from };
    this.#logDenial(`certificate ${from} ${user}`, "client certificate does not identify the sender", fields);
  }

  /** Logs that no role of the user allows `access`. `name` is null for a guest. */
  permissionDenied(name: string | null, { key, isWrite, recursive }: KeyAccess, origin: Origin | null): void {
    if (key === PROBE_KEY) return;
    const from = origin?.remote.address ?? "";
    const fields = { permission: isWrite ? "write" : "read", key: key.slice(0, KEY_MAX), recursive, from };
    if (name === null) {
      this.#logDenial(from, "permission denied to guest", { code: "guest-permission-denied", ...fields });
      return;
    }
    const user = name.slice(0, NAME_MAX);
    this.#logDenial(`${from} ${user}`, "permission denied", { code: "permission-denied", user, ...fields });
  }
}

/** Each line reports how many lines, from any source, were suppressed since the previous one. */
function limited(logger: Logger, level: "warn" | "info", now: () => number): LimitedLog {
  const limiter = new WarningLimiter(logger, { now }, LINES_PER_MINUTE);
  let suppressedCount = 0;
  return (source, message, fields) => {
    if (limiter.admit(source)) {
      logger[level](message, { ...fields, suppressedCount });
      suppressedCount = 0;
    } else suppressedCount++;
  };
}
