// The member's side of the IPC channel to the --dev supervisor. The member reports its state, and the channel
// closes if the supervisor exits, even after SIGKILL.

import { rmSync } from "node:fs";
import process from "node:process";
import { z } from "zod";
import type { Running } from "../running.ts";

/** The supervisor sets this variable to the cluster's temporary directory. */
export const DEV_DIR_VARIABLE = "KV_DEV_DIR";
const REPORT_INTERVAL_MS = 100;

/** The part of `Running.state` that the supervisor and the banner read. */
export const memberReport = z.object({
  member: z.string(),
  leader: z.string(),
  raftTerm: z.number(),
  featureLevel: z.number(),
  memberCount: z.number(),
  isHealthy: z.boolean(),
});

export type MemberReport = z.infer<typeof memberReport>;

/** Returns the cluster's directory, or null unless --dev started this process. */
function devDir(): string | null {
  return process.send === undefined ? null : (process.env[DEV_DIR_VARIABLE] ?? null);
}

/** Makes a member of a development cluster delete the cluster's data and exit if its supervisor dies. */
export function exitWithSupervisor(): void {
  const dir = devDir();
  if (dir === null) return;
  const exit = (): void => {
    try {
      removeDevDir(dir);
    } finally {
      // Unlike process.exit, this does not wait for queued file operations, which could recreate files.
      process.kill(process.pid, "SIGKILL");
    }
  };
  if (process.connected) process.once("disconnect", exit);
  else exit();
}

/** Sends the state of a member of a development cluster to its supervisor periodically. */
export function reportToSupervisor(running: Running): void {
  if (devDir() === null) return;
  // With a callback, a closed channel is not an uncaught error. `exitWithSupervisor` handles that case.
  setInterval(() => process.send?.(running.state(), () => undefined), REPORT_INTERVAL_MS);
}

/** Deletes the cluster's directory. It retries, because other members may still be writing to it. */
export function removeDevDir(dir: string): void {
  rmSync(dir, { recursive: true, force: true, maxRetries: 3 });
}
