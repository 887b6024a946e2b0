// Runs the shell command that a flag such as --check-cmd gives.

import { spawn } from "node:child_process";
import type { SpawnOptions } from "node:child_process";
import { once } from "node:events";
import { sendSignal, signalSession } from "./session.ts";

export interface ShellOptions extends Pick<SpawnOptions, "env" | "stdio"> {
  /** Kills the command with all its processes. */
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
  const child = spawn(command, { shell: true, stdio: "ignore", detached: true, ...options });
  try {
    await once(child, "exit", { signal });
  } finally {
    if (child.pid !== undefined) {
      if (signal.aborted) signalSession(child.pid, "SIGKILL");
      else if (!keepsBackground) sendSignal(-child.pid, "SIGKILL");
    }
  }
  if (child.exitCode !== 0) throw new Error(`the command exited with ${child.exitCode ?? child.signalCode}`);
}
