// Passes on the signals that kvctl's caller ignores. Node.js resets them at startup and again in every child, so kvctl
// infers them, and starts the command through a program that ignores them again.

import { spawnSync } from "node:child_process";
import { readlinkSync } from "node:fs";
import { isHangupIgnored, isIgnoredByParent } from "@kv/server/internal";

/** Searches PATH for a program and replaces itself with it, or exits with 126 or 127. */
export const ENV_PROGRAM = "/usr/bin/env";

/** Returns whether {@link ENV_PROGRAM} would take a program's name for an option or a variable. */
export function isEnvArgument(program: string): boolean {
  return /^-|=/.test(program);
}

/** Makes kvctl ignore the signals that appear to have been ignored when it started, and returns them. */
export function restoreIgnoredSignals(): readonly NodeJS.Signals[] {
  const signals: NodeJS.Signals[] = isHangupIgnored() ? ["SIGHUP"] : [];
  // Other parents, such as time(1) and callers of system(3), ignore SIGINT only for themselves while they wait.
  if (isIgnoredByParent("SIGINT") && isParentShell()) signals.push("SIGINT");
  for (const signal of signals) process.on(signal, () => undefined);
  return signals;
}

/** Returns a command line that runs `argv` in the same process, with `signals` ignored. */
export function withIgnoredSignals(
  argv: readonly [string, ...string[]],
  signals: readonly NodeJS.Signals[],
): readonly [string, ...string[]] {
  if (signals.length === 0) return argv;
  const names = signals.map((signal) => signal.slice("SIG".length));
  const option = `--ignore-signal=${names.join(",")}`;
  // Prefer GNU env, because dash drops variables with names such as `discovery.type`.
  return !isEnvArgument(argv[0]) && spawnSync(ENV_PROGRAM, [option, "true"], { stdio: "ignore" }).status === 0
    ? [ENV_PROGRAM, option, ...argv]
    : ["/bin/sh", "-c", `trap '' ${names.join(" ")}; exec "$@"`, "sh", ...argv];
}

function isParentShell(): boolean {
  try {
    return /\/(?:a|ba|da|k|mk|z)?sh$/.test(readlinkSync(`/proc/${process.ppid}/exe`));
  } catch {
    return false; // the parent has exited, or belongs to another user
  }
}
