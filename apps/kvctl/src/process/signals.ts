// Decides which of kvctl's signals belong to the command that it runs.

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

let wasInterrupted = false;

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

/**
 * Returns whether a signal presumably comes from the terminal, which signals its whole foreground process group.
 * Node.js does not reveal a signal's sender.
 */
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
