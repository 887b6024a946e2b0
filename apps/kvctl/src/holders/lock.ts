// `lock` runs a command while it holds the client's lock recipe.
//
//   heartbeat sent ─────────────────────► SIGTERM ──► SIGKILL ──────► the key expires
//   0                                     0.7         0.8             1 × TTL
//
// Each acknowledged heartbeat restarts this schedule, which the watchdog enforces. SIGKILL coincides with the
// recipe's own deadline, so the command has the recipe's margin for clock skew between members.

import { hostname } from "node:os";
import { lock, systemClock, tryLock } from "@kv/client";
import type { Client, Lock, LockOptions } from "@kv/client";
import { ExitCode, programStatus } from "../cli/exit-codes.ts";
import { bareMessage, nullOnFailure } from "../cli/format-error.ts";
import type { Call } from "../commands/command.ts";
import { KvctlError, argumentError, messageOf } from "../errors.ts";
import { holderArguments } from "./arguments.ts";
import { Job, isTermination, trapSignals } from "./job.ts";
import { monotonicMs } from "./watchdog.ts";

const DEFAULT_TTL_SECONDS = 15;
/** The time between SIGTERM and SIGKILL, as a fraction of the TTL. */
const GRACE = 0.1;
/** An outage must not block the exit. A lock that is not released expires. */
const RELEASE_TIMEOUT_MS = 3_000;
const IN_ORDER_KEY = /\/\d+$/;

export async function runLock(call: Call): Promise<ExitCode> {
  const received = new Set<NodeJS.Signals>();
  const status = await holdLock(call, received);
  // A shell aborts its script after Ctrl-C only if the program dies of the signal.
  if (received.has("SIGINT") && status === programStatus("SIGINT"))
    process.removeAllListeners("SIGINT").kill(process.pid, "SIGINT");
  return status;
}

/** Runs the command, and adds the signals that arrive meanwhile to `received`. */
async function holdLock(call: Call, received: Set<NodeJS.Signals>): Promise<ExitCode> {
  const { printer, flags } = call;
  const { key: directory, rest, argv, ttl } = holderArguments(call, DEFAULT_TTL_SECONDS);
  if (argv === null || rest.length > 0) throw argumentError("expected DIR -- COMMAND");
  const waitMs = flags.durationMs("wait") ?? Infinity;
  printer.keepPromptsOffStdout();
  await using session = await call.connect({ failsOver: true, writes: true });

  let job: Job | null = null;
  const interrupt = new AbortController();
  trapSignals((name) => {
    received.add(name);
    if (job !== null) job.signal(name);
    else if (isTermination(name)) interrupt.abort(name);
  });

  const { signal } = interrupt;
  const label = `${hostname()}:${process.pid}`;
  let held: Lock | null = null;
  try {
    held = await acquire(session.client, directory, { ttl, label, signal }, waitMs);
    signal.throwIfAborted();
    if (held === null) {
      printer.hint(`${directory} is locked by another holder`);
      return ExitCode.Locked;
    }
    const variables = { KV_FENCING_TOKEN: String(held.fencingIndex) };
    let deadlineMs = 0;
    held.onDeadline((localMs) => {
      // Convert from this process's clock to the one that the watchdog shares.
      deadlineMs = monotonicMs() - performance.now() + localMs;
      job?.send({ type: "extend", deadlineMs });
    });
    const lost = held.signal;
    if (!lost.aborted) {
      job = new Job({ argv, variables, deadlineMs, graceMs: ttl * 1_000 * GRACE }, printer);
      lost.addEventListener("abort", () => job?.send({ type: "stop" }));
      const { status, isStopped } = await job.done;
      if (!isStopped) return status;
    }
    const reason = lost.aborted ? messageOf(lost.reason) : "no heartbeat was acknowledged in time";
    const message = `Error:  the lock was lost, so the command was stopped: ${reason}`;
    throw new KvctlError("E_COMMAND", message, { exitCode: ExitCode.Lost });
  } catch (error) {
    if (signal.aborted) return programStatus(signal.reason);
    throw error;
  } finally {
    await held?.release({ signal: AbortSignal.timeout(RELEASE_TIMEOUT_MS) }).catch((error: unknown) => {
      printer.warn(`cannot release the lock, which expires within ${ttl} s: ${bareMessage(error)}`);
    });
  }
}

/** Returns null if another holder kept the lock for all of `waitMs`. An outage is an error instead. */
async function acquire(
  client: Client,
  directory: string,
  options: LockOptions & { readonly signal: AbortSignal },
  waitMs: number,
): Promise<Lock | null> {
  if (waitMs === 0) {
    const held = await tryLock(client, directory, options);
    if (held === null) await rejectForeignKeys(client, directory, options.signal);
    return held;
  }
  const timeout = new AbortController();
  const cancel = systemClock.after(waitMs, () => timeout.abort());
  try {
    // Take a free lock even if that needs longer than `waitMs`. If an error persists, a later call throws it.
    const free = await tryLock(client, directory, options).catch(nullOnFailure);
    const signal = AbortSignal.any([options.signal, timeout.signal]);
    if (free === null) await rejectForeignKeys(client, directory, signal);
    return free ?? (await lock(client, directory, { ...options, signal }));
  } catch (error) {
    if (error !== timeout.signal.reason) throw error;
    return await tryLock(client, directory, options);
  } finally {
    cancel();
  }
}

/** The recipe takes every key for a contender, so an ordinary permanent key would block the lock forever. */
async function rejectForeignKeys(client: Client, directory: string, signal: AbortSignal): Promise<void> {
  const listing = await client.keys.get(`${directory}/`, { signal }).catch(nullOnFailure);
  const foreign = listing?.node.nodes?.find(
    ({ key, dir, expiration }) => !dir && expiration === null && !IN_ORDER_KEY.test(key),
  );
  if (foreign !== undefined)
    throw argumentError(
      `${JSON.stringify(foreign.key)} is not a lock entry; give the lock a directory of its own`,
    );
}
