// Runs a function on the leader of an election, and campaigns again after a loss or an outage.
//
//   campaign ──► lead ─┬─ ends while the key is still held ──► resign, and return or throw
//       ▲              └─ the key is lost, or a temporary error ──► resign, back off ─┐
//       └─────────────────────────────────────────────────────────────────────────────┘

import type { Client } from "../client.ts";
import { ClientError } from "../errors.ts";
import { REQUEST_OPTIONS, checkWriteOptions } from "../ignored-options.ts";
import { lazyAbortController } from "../ownership/lazy-abort.ts";
import { LOST_TIMEOUT_MS, Reaper } from "../ownership/reaper.ts";
import { backoffMs, isRetryable, retry } from "../retry.ts";
import { pause } from "../runtime/clock.ts";
import { linkSignals } from "../runtime/link-signals.ts";
import { campaign } from "./election.ts";
import type { Lock, LockOptions } from "./lock.ts";

/** One term as the leader. */
export interface Leadership extends Pick<Lock, "key" | "fencingIndex" | "check"> {
  /** Aborts when the term ends: leadership is lost, the caller's `signal` aborts, or the function has finished. */
  readonly signal: AbortSignal;
}

/** Options for {@link whileLeader}. */
export interface WhileLeaderOptions extends Pick<LockOptions, "ttl" | "timeoutMs"> {
  /** Identifies this candidate to `leader` and `leaders`, for example by its address. Default: empty. */
  readonly value?: string | undefined;
  /** Ends the candidacy. `whileLeader` then waits for the function, resigns and resolves. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Joins the election at `directory`, and calls `lead` each time this candidate becomes the leader. `lead` must stop
 * when `held.signal` aborts. Its calls never overlap.
 *
 * If leadership is lost, or `lead` throws a temporary error, the candidate campaigns again. If `lead` otherwise returns
 * or throws, the candidate resigns, and `whileLeader` returns or throws too.
 *
 * @throws {EtcdError} if the server rejects the campaign
 * @throws {ClientError} E_CONFIG, E_CLOSED
 */
export async function whileLeader(
  client: Client,
  directory: string,
  lead: (held: Leadership) => unknown,
  options: WhileLeaderOptions = {},
): Promise<void> {
  checkWriteOptions("whileLeader", options, ["value", "ttl", ...REQUEST_OPTIONS]);
  if (typeof lead !== "function") throw new ClientError("E_CONFIG", "whileLeader needs a function");
  const { value = "", ...lockOptions } = options;
  const { signal } = options;
  try {
    for (let failures = 1; ; failures++) {
      const held = await retry(client, signal, () => campaign(client, directory, value, lockOptions));
      try {
        if (await runTerm(client, held, lead, signal)) return;
        failures = 1;
      } catch (error) {
        if (!isRetryable(error)) throw error;
      } finally {
        // If the cluster does not respond, the key expires.
        await Reaper.of(client).remove((limits) => held.release(limits), LOST_TIMEOUT_MS);
      }
      await pause(client.clock, backoffMs(failures, client.random), [signal ?? [], client.closed].flat());
    }
  } catch (error) {
    if (signal === undefined || !isAbortOf(signal, error)) throw error;
  }
}

/** Calls `lead`. Returns true if it has returned as the leader, and false if leadership was lost. */
async function runTerm(
  client: Client,
  held: Lock,
  lead: (held: Leadership) => unknown,
  stop?: AbortSignal,
): Promise<boolean> {
  const { key, fencingIndex, check } = held;
  // Reading the lock's signal checks its deadline.
  const term = lazyAbortController(() => void held.signal.aborted);
  const unlink = linkSignals(term, held.signal, stop);
  const { signal } = term;
  try {
    signal.throwIfAborted();
    await lead({ key, fencingIndex, check, signal });
    return await isHeld(client, held, signal);
  } catch (error) {
    if (isRetryable(error) || (await isHeld(client, held, signal))) throw error;
    // A shutdown must not hide a failure of the function.
    if (stop?.aborted === true && !held.signal.aborted) throw error;
    return false;
  } finally {
    unlink();
    term.abort(new ClientError("E_LOST", `${key} is lost: the leader has resigned`));
  }
}

/** Reads the leader's key, because a fenced write can fail before a heartbeat notices the loss. */
async function isHeld(client: Client, { key, check }: Lock, signal: AbortSignal): Promise<boolean> {
  try {
    const found = await retry(client, signal, () => client.keys.find(key, { stale: false, signal }));
    return found?.node.createdIndex === check.createdIndex && found?.node.value === check.value;
  } catch (error) {
    if (signal.aborted) return false;
    throw error;
  }
}

/** Returns whether `error` is the signal's reason. Node.js wraps that in an AbortError. */
function isAbortOf(signal: AbortSignal, error: unknown): boolean {
  return signal.aborted && (error === signal.reason || Reflect.get(Object(error), "cause") === signal.reason);
}
