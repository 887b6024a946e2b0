// Logs why a member waits, without repeating the reason in every round.

import type { LogFields, Logger } from "@kv/http";
import type { Clock } from "./clock.ts";

const REPEAT_WARNING_MS = 30_000;

/** Returns a function that logs each distinct warning once per interval. */
export function waitLogger({
  clock,
  logger,
}: {
  readonly clock: Clock;
  readonly logger: Logger;
}): (message: string, fields: LogFields) => void {
  const logged = new Set<string>();
  let sinceMs = clock.now();
  return (message, fields) => {
    if (clock.now() - sinceMs >= REPEAT_WARNING_MS) {
      logged.clear();
      sinceMs = clock.now();
    }
    const key = JSON.stringify(fields);
    if (!logged.has(key)) logger.warn(message, fields);
    logged.add(key);
  };
}
