// Lets a long-running command start before the cluster, and keep running through outages.

import { setTimeout as delay } from "node:timers/promises";
import { LONGEST_TIMER_MS } from "@kv/shared/timer";
import { bareMessage, isTemporary } from "../errors/format-error.ts";
import type { GlobalOptions } from "../flags/global-flags.ts";

const RETRY_MIN_MS = 100;
const RETRY_MAX_MS = 1_000;

/** Describes a failure in one line, for a warning. */
export function failureLine(error: unknown): string {
  return bareMessage(error)
    .replace(/^Error: +/, "")
    .trim()
    .replaceAll("\n", "; ");
}

/** Repeats `attempt` for as long as it fails because of an outage, or until `signal` aborts. */
export async function retryOutages<T>(
  attempt: () => Promise<T>,
  signal: AbortSignal,
  onOutage: (error: Error) => void,
): Promise<T> {
  for (let delayMs = RETRY_MIN_MS; ; delayMs = Math.min(2 * delayMs, RETRY_MAX_MS)) {
    try {
      return await attempt();
    } catch (error) {
      if (!isTemporary(error)) throw error;
      onOutage(error);
    }
    await pause(delayMs, signal);
    signal.throwIfAborted();
  }
}

/** Connects for a command that exits if its first sync fails, but waits for the server with --no-sync. */
export function waitUnlessSyncing<T>(
  globals: GlobalOptions,
  connect: () => Promise<T>,
  signal: AbortSignal,
): Promise<T> {
  return globals.sync ? connect() : retryOutages(connect, signal, () => undefined);
}

/** Resolves after `ms`, or as soon as `signal` aborts. */
export function pause(ms: number, signal: AbortSignal): Promise<void> {
  // The delay rejects only after an abort. A longer timer would fire immediately.
  return delay(Math.min(ms, LONGEST_TIMER_MS), undefined, { signal }).catch(() => undefined);
}

/** Settles like `promise`, or rejects with the reason of `signal` as soon as it aborts. */
export function untilAborted<T>(promise: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason);
    if (signal.aborted) abort();
    signal.addEventListener("abort", abort);
    void promise.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}
