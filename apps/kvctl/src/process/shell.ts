// Runs the shell command that a flag such as --check-cmd gives.

import { once } from "node:events";
import { startProgram } from "./launcher.ts";
import { sendSignal, signalTree } from "./process-tree.ts";
import { isTermination } from "./signals.ts";
import { SHELL_PROGRAM } from "./trampoline.ts";
import type { ProgramOptions } from "./trampoline.ts";

/** The time that the command's traps get after kvctl has been told to exit. */
const GRACE_MS = 1_000;

export interface ShellOptions extends Pick<ProgramOptions, "variables" | "streams"> {
  /** Kills the command with all its processes. If the reason is a POSIX signal's name, they get that signal first. */
  readonly signal: AbortSignal;
  /** Whether background processes may outlive the command. Default: false. */
  readonly keepsBackground?: boolean;
}

/** Rejects unless the command exits with 0. By default, its output is discarded. */
export async function runShell(
  command: string,
  { signal, keepsBackground = false, ...options }: ShellOptions,
): Promise<void> {
  signal.throwIfAborted();
  const child = startProgram([SHELL_PROGRAM, "-c", command], { streams: [], detached: true, ...options });
  try {
    await once(child, "exit", { signal });
  } finally {
    if (child.pid !== undefined) {
      if (isTermination(signal.reason)) {
        signalTree(child.pid, signal.reason);
        await once(child, "exit", { signal: AbortSignal.timeout(GRACE_MS) }).catch(() => undefined);
      }
      if (signal.aborted) signalTree(child.pid, "SIGKILL");
      else if (!keepsBackground) sendSignal(-child.pid, "SIGKILL");
    }
  }
  if (child.exitCode !== 0) throw new Error(`the command exited with ${child.exitCode ?? child.signalCode}`);
}
