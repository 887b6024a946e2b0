// The loop of `Queue.consume`: each of `concurrency` workers takes a job, runs the handler and records the outcome.

import type { Client } from "../../client.ts";
import { ClientError } from "../../errors.ts";
import { warnOfUnknownOptions } from "../../ignored-options.ts";
import { isOverLimit } from "../../retry.ts";
import { pause } from "../../runtime/clock.ts";
import { linkSignals } from "../../runtime/link-signals.ts";
import type { QueueItem } from "./queue-item.ts";

/** Options for {@link Queue.consume}. */
export interface ConsumeOptions<T = string> {
  /** The most handlers that run concurrently, from 1 to 10,000. Default: 1. */
  readonly concurrency?: number | undefined;
  /** Stops taking jobs. Running handlers continue, and their `item.signal` does not abort. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Receives each error that `consume` survives: that of a handler, or of a write that the server has rejected. `item`
   * is null if no handler ran. If it throws, `consume` stops with that error. Default: `console.error`.
   */
  readonly onError?: ((error: unknown, item: QueueItem<T> | null) => void) | undefined;
}

/** Claims the next deliverable item, and reports the errors of the items that it has skipped. */
type Take<T> = (signal: AbortSignal, report: (error: unknown) => void) => Promise<QueueItem<T>>;

/** Each worker is a pending call, and each job in progress has a heartbeat. */
const CONCURRENCY_MAX = 10_000;
/** How long a worker waits after a full quota or memory budget has rejected its claim. */
const OVER_LIMIT_PAUSE_MS = 5_000;

/** See {@link Queue.consume}. */
export async function consume<T>(
  client: Client,
  take: Take<T>,
  handler: (item: QueueItem<T>) => unknown,
  options: ConsumeOptions<T>,
): Promise<void> {
  warnOfUnknownOptions("Queue.consume", options, { concurrency: true, signal: true, onError: true });
  const { concurrency = 1, signal, onError = logError } = options;
  if (typeof handler !== "function" || typeof onError !== "function")
    throw new ClientError("E_CONFIG", "the handler and onError must be functions");
  if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > CONCURRENCY_MAX)
    throw new ClientError("E_CONFIG", `concurrency must be from 1 to ${CONCURRENCY_MAX}, got ${concurrency}`);

  const stop = new AbortController();
  const unlink = linkSignals(stop, signal);
  const failures: unknown[] = [];
  const work = async (): Promise<void> => {
    while (!stop.signal.aborted) {
      try {
        const item = await take(stop.signal, (error) => onError(error, null));
        for (const error of await run(item, handler, stop.signal)) onError(error, item);
      } catch (error) {
        if (!isOverLimit(error)) throw error;
        onError(error, null);
        await pause(client.clock, OVER_LIMIT_PAUSE_MS, [stop.signal, client.closed]);
      }
    }
  };
  const stopAfter = (error: unknown): void => {
    if (!stop.signal.aborted || error !== stop.signal.reason) failures.push(error);
    stop.abort();
  };
  await Promise.all(Array.from({ length: concurrency }, () => work().catch(stopAfter)));
  unlink();
  if (failures.length > 0) throw failures[0];
}

/** Runs the handler, records the outcome and releases the claim. Returns the errors to report. */
async function run<T>(
  item: QueueItem<T>,
  handler: (item: QueueItem<T>) => unknown,
  stopped: AbortSignal,
): Promise<unknown[]> {
  const errors: unknown[] = [];
  try {
    await handler(item);
  } catch (error) {
    errors.push(error);
  }
  // Recording the outcome outlasts an outage. After a stop, it is cancelled when the claim has expired.
  const cancel = new AbortController();
  const maybeCancel = (): void => {
    if (stopped.aborted && item.signal.aborted) cancel.abort(item.signal.reason);
  };
  for (const source of [stopped, item.signal]) source.addEventListener("abort", maybeCancel);
  maybeCancel();
  const { signal } = cancel;
  try {
    if (errors.length > 0) await item.fail(errors[0], { signal });
    else await item.finish(signal);
  } catch (error) {
    errors.push(error);
    await item
      .close({ signal })
      .catch((closeError: unknown) => closeError === error || errors.push(closeError));
  }
  stopped.removeEventListener("abort", maybeCancel);
  return errors;
}

function logError(error: unknown, item: QueueItem<unknown> | null): void {
  const subject = item === null ? "a queue consumer" : `attempt ${item.attempt} of job ${item.index}`;
  // oxlint-disable-next-line no-console -- the client has no logger
  console.error(`${subject} failed:`, error);
}
