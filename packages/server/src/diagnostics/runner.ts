// Runs a list of diagnostic checks and logs their findings, each code at most once a minute.

import type { LogFields, Logger } from "@kv/http";
import { WarningLimiter } from "@kv/rafthttp/internal";
import type { Clock } from "../runtime/clock.ts";
import { reasonOf } from "../errors/fatal-errors.ts";

/** When a check runs: once at startup, once when the server becomes ready, or on every poll. */
export type CheckPhase = "start" | "ready" | "poll";

/** One condition that an operator should know about. A check only reports; it must not change the server. */
export interface Check<State = void> {
  /** Stable kebab-case identifier, logged as the field `code`. */
  readonly code: string;
  readonly severity: "notice" | "warn" | "error";
  /** Constant text. A function is only for etcd's own messages, which embed their data. */
  readonly message: string | ((fields: LogFields) => string);
  /** Default: `poll`. */
  readonly phase?: CheckPhase;
  /**
   * Returns the fields to log, or null if there is nothing to report. It is not called while its code is rate-limited,
   * so every finding is logged and a check may reset its counters when it returns one.
   */
  test(state: State): LogFields | null;
}

/** Runs checks on demand. The caller owns the timer. */
export class Diagnostics<State = void> {
  readonly #checks: readonly Check<State>[];
  readonly #logger: Logger;
  readonly #limiter: WarningLimiter;

  constructor(checks: readonly Check<State>[], logger: Logger, clock: Pick<Clock, "now">) {
    this.#checks = checks;
    this.#logger = logger;
    this.#limiter = new WarningLimiter(logger, clock);
  }

  /** Runs the checks of one phase. A check that throws is logged, because it must not stop a healthy server. */
  run(phase: CheckPhase, state: State): void {
    for (const check of this.#checks) {
      const { code, severity, message } = check;
      if ((check.phase ?? "poll") !== phase || this.#limiter.isLimited(code)) continue;
      try {
        const fields = check.test(state);
        if (fields === null || !this.#limiter.admit(code)) continue;
        this.#logger[severity](typeof message === "string" ? message : message(fields), { code, ...fields });
      } catch (error) {
        const fields = { code: "diagnostic-failed", check: code, reason: reasonOf(error) };
        if (this.#limiter.admit(fields.code)) this.#logger.error("diagnostic check failed", fields);
      }
    }
  }
}
