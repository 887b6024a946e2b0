// Traps the signals that belong to kvctl's command. signal-router.ts decides where they go.

import { constants } from "node:os";
import { programStatus } from "../errors/exit-codes.ts";
import type { ExitCode } from "../errors/exit-codes.ts";
import { isTerminal } from "../io/terminal.ts";
import { processStat } from "./proc-stat.ts";

const FORWARDED = [
  "SIGTERM",
  "SIGINT",
  "SIGQUIT",
  "SIGHUP",
  "SIGUSR1",
  "SIGUSR2",
  "SIGWINCH",
  "SIGALRM",
] as const;
/** Pre-fork servers add and remove workers on these signals. With a terminal, they belong to job control. */
const FORWARDED_WITHOUT_TERMINAL = ["SIGTTIN", "SIGTTOU"] as const;

/**
 * Signals that kvctl traps only while its command runs. It never traps those that report its own faults, such as
 * SIGSEGV and SIGPIPE, and Node.js cannot trap real-time signals.
 */
export const FORWARDED_WHILE_RUNNING: readonly NodeJS.Signals[] = (
  ["SIGABRT", "SIGCONT", "SIGIO", "SIGPROF", "SIGPWR", "SIGSTKFLT", "SIGURG", "SIGVTALRM", "SIGXCPU"] as const
).filter((signal) => signal in constants.signals);

/** A signal that kvctl has received. */
export interface Received {
  readonly name: NodeJS.Signals;
  /** Whether it was sent to kvctl alone, to its process group, or also to each of the command's processes. */
  readonly target: "process" | "group" | "service";
  /** How often it arrived in quick succession. */
  readonly count: number;
  /** The time of arrival, by {@link monotonicMs}. */
  readonly atMs: number;
}

let wasInterrupted = false;

/** Reads the monotonic clock. Unlike `performance.now()`, it is the same in all processes. */
export function monotonicMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** Passes the signals that kvctl forwards to `listener`, for the rest of the process's run. */
export function trapSignals(listener: (signal: NodeJS.Signals) => void): void {
  process.once("SIGINT", () => (wasInterrupted = true));
  for (const signal of forwardedSignals()) process.on(signal, listener);
}

/** Lists the signals that {@link trapSignals} traps. */
export function forwardedSignals(): readonly NodeJS.Signals[] {
  return processStat(process.pid)?.foregroundGroup === -1
    ? [...FORWARDED, ...FORWARDED_WITHOUT_TERMINAL]
    : FORWARDED;
}

/** Returns whether a signal requests an exit. A running service may take SIGHUP to mean "reload" instead. */
export function isTermination(signal: NodeJS.Signals): boolean {
  return ["SIGTERM", "SIGINT", "SIGQUIT", "SIGHUP"].includes(signal);
}

/** Turns requests to exit into an AbortSignal, whose reason is the POSIX signal's name, until it is disposed of. */
export function trapTermination(): Disposable & { readonly signal: AbortSignal } {
  const stop = new AbortController();
  const abort = (name: NodeJS.Signals): void => stop.abort(name);
  const names = ["SIGTERM", "SIGINT"];
  for (const name of names) process.on(name, abort);
  return {
    signal: stop.signal,
    [Symbol.dispose]: () => {
      for (const name of names) process.off(name, abort);
    },
  };
}

/** Guesses whether the terminal has sent a signal to its foreground process group. It is for hosts without a shell. */
export function isFromTerminal(signal: NodeJS.Signals): boolean {
  if (!["SIGINT", "SIGQUIT", "SIGWINCH"].includes(signal)) return false;
  const own = processStat(process.pid);
  return own === null ? [0, 1, 2].some(isTerminal) : own.foregroundGroup === own.group;
}

/** Returns `status`, or dies of a trapped SIGINT that caused it. Only then does a shell abort its script. */
export function maybeRaiseInterrupt(status: ExitCode): ExitCode {
  if (wasInterrupted && status === programStatus("SIGINT"))
    process.removeAllListeners("SIGINT").kill(process.pid, "SIGINT");
  return status;
}
