// Signals a POSIX process group, and waits for all of its processes to exit.

import { readFile, readdir } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import { codeOf } from "../errors.ts";

const POLL_INTERVAL_MS = 50;

/** Sends `signal` to every process of the group that this user may signal. Returns whether the group exists. */
export function signalGroup(group: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(-group, signal);
  } catch (error) {
    if (codeOf(error) !== "ESRCH" && codeOf(error) !== "EPERM") throw error;
    return codeOf(error) === "EPERM";
  }
}

/** Resolves when the group is empty or has only zombies, which stay forever in a container without an init. */
export async function groupExit(group: number): Promise<void> {
  let members: readonly string[] = [];
  while (signalGroup(group, 0)) {
    // Scan all processes only after the known members have exited.
    if ((await membersAmong(members, group)).running.length === 0) {
      const { running, hasZombies } = await membersAmong(await processIds(), group);
      if (running.length === 0 && hasZombies) {
        signalGroup(group, "SIGKILL"); // in case the scan missed a process that was forked meanwhile
        return;
      }
      members = running;
    }
    await delay(POLL_INTERVAL_MS);
  }
}

/** Lists all processes, or none on a system without /proc. */
async function processIds(): Promise<readonly string[]> {
  return (await readdir("/proc").catch(() => [])).filter((name) => /^\d+$/.test(name));
}

async function membersAmong(
  pids: readonly string[],
  group: number,
): Promise<{ readonly running: readonly string[]; readonly hasZombies: boolean }> {
  const running: string[] = [];
  let hasZombies = false;
  for (const pid of pids) {
    const stat = await readFile(`/proc/${pid}/stat`, "latin1").catch(() => ""); // the process has exited
    const [state, , itsGroup] = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    if (Number(itsGroup) !== group) continue;
    if (state === "Z") hasZombies = true;
    else running.push(pid);
  }
  return { running, hasZombies };
}
