// The logger interface of this package, and a rate limiter that keeps a failing peer from flooding log
// output.

import type { Clock } from "./clock.ts";

/** Structured data attached to a log message. */
export type LogFields = Readonly<Record<string, string | number | boolean | null>>;

/** The destination of the transport's log messages. */
export interface Logger {
  /** Protocol details for debugging. */
  debug(message: string, fields?: LogFields): void;
  /** A state change, such as a peer becoming active. */
  info(message: string, fields?: LogFields): void;
  /** A problem to investigate if it repeats. Each message is logged at most once a minute. */
  warn(message: string, fields?: LogFields): void;
  /** A problem that requires operator action. */
  error(message: string, fields?: LogFields): void;
}

const REPEAT_MS = 60_000;

/** Rate-limits log messages to one per kind and minute, for conditions that persist or that a remote party controls. */
export class WarningLimiter {
  readonly #logger: Pick<Logger, "warn">;
  readonly #clock: Pick<Clock, "now">;
  readonly #maxKinds: number;
  readonly #limitedUntil = new Map<string, number>();
  readonly #suppressed = new Map<string, number>();

  /** `maxKinds` caps the kinds that `admit` lets through per minute. Set it if kinds derive from remote input. */
  constructor(logger: Pick<Logger, "warn">, clock: Pick<Clock, "now">, maxKinds: number = Infinity) {
    this.#logger = logger;
    this.#clock = clock;
    this.#maxKinds = maxKinds;
  }

  /** Logs a warning with the number of repeats that were suppressed before it. The message is the kind: use a literal. */
  warn(message: string, fields: LogFields): void {
    const suppressedCount = this.#suppressed.get(message) ?? 0;
    const isAdmitted = this.admit(message);
    this.#suppressed.set(message, isAdmitted ? 0 : suppressedCount + 1);
    if (isAdmitted) this.#logger.warn(message, { ...fields, suppressedCount });
  }

  /** Whether the caller may log a message of this kind now. If so, the kind is limited for the next minute. */
  admit(kind: string): boolean {
    if (this.isLimited(kind)) return false;
    for (const other of this.#limitedUntil.keys())
      if (!this.isLimited(other)) this.#limitedUntil.delete(other);
    if (this.#limitedUntil.size >= this.#maxKinds) return false;
    this.#limitedUntil.set(kind, this.#clock.now() + REPEAT_MS);
    return true;
  }

  /** Whether this kind was admitted within the last minute. */
  isLimited(kind: string): boolean {
    return this.#clock.now() < (this.#limitedUntil.get(kind) ?? -Infinity);
  }
}
