// Signals the processes of a POSIX session, and waits for them to exit. A session includes the process groups that
// `timeout` and job control create. Without /proc, only the session leader's process group is visible.

import { setTimeout as delay } from "node:timers/promises";
import { codeOf } from "../errors/kvctl-error.ts";
import { processIds, processStat } from "./proc-stat.ts";
import type { ProcessStat } from "./proc-stat.ts";

const POLL_INTERVAL_MS = 50;
/** Bounds a scan on a host that forks continuously. */
const SCAN_PASSES_MAX = 16;

/** Signals a process, or a process group if `target` is negative. Returns whether the target exists. */
export function sendSignal(target: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(target, signal);
  } catch (error) {
    if (codeOf(error) !== "ESRCH" && codeOf(error) !== "EPERM") throw error;
    return codeOf(error) === "EPERM";
  }
}

/** Signals every process of the session that this user may signal. */
export function signalSession(session: number, signal: NodeJS.Signals): void {
  sendSignal(-session, signal);
  for (const group of new Set(scan(session).map((member) => member.group)))
    if (group !== session) sendSignal(-group, signal);
}

/** Kills every process of the session, and resolves when all have exited. */
export function killSession(session: number): Promise<void> {
  return sessionExit(session, () => signalSession(session, "SIGKILL"));
}

/** Returns the processes that have no parent in the session, as targets for {@link sendSignal}. */
export function sessionRoots(session: number): readonly number[] {
  const running = scan(session).filter(({ isZombie }) => !isZombie);
  if (running.length === 0) return [-session];
  const pids = new Set(running.map(({ pid }) => pid));
  return running.filter(({ parent }) => !pids.has(parent)).map(({ pid }) => pid);
}

/**
 * Resolves when the session is empty or has only zombies, which stay forever in a container without an init.
 * While processes remain, it calls `onChange` at the start and after one of them has exited.
 */
export async function sessionExit(session: number, onChange: () => void): Promise<void> {
  const isRunning = (stat: ProcessStat | null): boolean => stat?.session === session && !stat.isZombie;
  for (;;) {
    const members = scan(session);
    const running = members.filter(isRunning);
    if (
      running.length === 0 &&
      (members.some(({ group }) => group === session) || !sendSignal(-session, 0))
    ) {
      sendSignal(-session, "SIGKILL"); // in case the scan missed a process that was forked meanwhile
      return;
    }
    onChange();
    do await delay(POLL_INTERVAL_MS);
    while (running.length > 0 && running.every(({ pid }) => isRunning(processStat(pid))));
  }
}

/** Lists the session's processes. It repeats until no PID is new, because a process can fork and exit meanwhile. */
function scan(session: number): readonly ProcessStat[] {
  const seen = new Set<number>();
  const members: ProcessStat[] = [];
  for (let pass = 0; pass < SCAN_PASSES_MAX; pass++) {
    const pids = processIds().filter((pid) => !seen.has(pid));
    if (pids.length === 0) break;
    for (const pid of pids) {
      seen.add(pid);
      const stat = processStat(pid);
      if (stat?.session === session) members.push(stat);
    }
  }
  return members;
}
