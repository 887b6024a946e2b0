// `lock` runs a command while it holds the client's lock recipe.
//
//   heartbeat sent ─────────────────────► SIGTERM ──► SIGKILL ──────► the key expires
//   0                                     0.7         0.8             1 × TTL
//
// Each acknowledged heartbeat restarts this schedule, which the watchdog enforces. SIGKILL coincides with the
// recipe's own deadline, so the command has the recipe's margin for clock skew between members.

import { hostname } from "node:os";
import type { Lock } from "@kv/client";
import { messageOf } from "@kv/shared/error-message";
import { ExitCode, programStatus } from "../errors/exit-codes.ts";
import { bareMessage } from "../errors/format-error.ts";
import type { Call } from "../cli/command.ts";
import { KvctlError, argumentError } from "../errors/kvctl-error.ts";
import { inheritance } from "../process/inheritance.ts";
import { isTermination, maybeRaiseInterrupt, monotonicMs, trapSignals } from "../process/signals.ts";
import { programOf } from "../process/launcher.ts";
import { Acquisition } from "./acquire.ts";
import { holderArguments } from "./arguments.ts";
import { Job } from "./job.ts";

const DEFAULT_TTL_SECONDS = 15;
/** The time between SIGTERM and SIGKILL, as a fraction of the TTL. */
const GRACE = 0.1;
/** An outage must not block the exit. A lock that is not released expires. */
const RELEASE_TIMEOUT_MS = 3_000;

export async function runLock(call: Call): Promise<ExitCode> {
  return maybeRaiseInterrupt(await holdLock(call));
}

async function holdLock(call: Call): Promise<ExitCode> {
  const { printer, flags } = call;
  const { key: directory, rest, command, ttl } = holderArguments(call, DEFAULT_TTL_SECONDS);
  if (command === null || rest.length > 0) throw argumentError("expected DIR -- COMMAND");
  const waitMs = flags.durationMs("wait");
  printer.keepPromptsOffStdout();
  await call.credentials();
  await using acquisition = new Acquisition(call, directory);

  let job: Job | null = null;
  const interrupt = new AbortController();
  trapSignals((name) => {
    if (job !== null) job.signal(name);
    else if (isTermination(name) && !(name === "SIGHUP" && inheritance().ignoresHangup))
      interrupt.abort(name);
  });

  const { signal } = interrupt;
  const label = `${hostname()}:${process.pid}`;
  const removeEmptyDirectory = !flags.isOff("remove-empty-dir");
  let held: Lock | null = null;
  try {
    held = await acquisition.acquire({ ttl, label, signal, removeEmptyDirectory }, waitMs);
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
      job = new Job(programOf(command, { variables }), { deadlineMs, graceMs: ttl * 1_000 * GRACE }, printer);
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
