// Signals a command's process tree, and waits for it to exit. The tree is every process whose SID (setsid(2)) is the
// command's PID, so it includes orphans and the process groups that `timeout` and job control create. Without /proc,
// only the command's process group is visible.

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

/** Signals every process of the tree that this user may signal. */
export function signalTree(leader: number, signal: NodeJS.Signals): void {
  sendSignal(-leader, signal);
  for (const group of new Set(treeMembers(leader).map((member) => member.group)))
    if (group !== leader) sendSignal(-group, signal);
}

/** Kills every process of the tree, and resolves when all have exited. */
export function killTree(leader: number): Promise<void> {
  return treeExit(leader, () => signalTree(leader, "SIGKILL"));
}

/** Returns the processes that have no parent in the tree, as targets for {@link sendSignal}. */
export function treeRoots(leader: number): readonly number[] {
  const running = treeMembers(leader).filter(({ isZombie }) => !isZombie);
  if (running.length === 0) return [-leader];
  const pids = new Set(running.map(({ pid }) => pid));
  return running.filter(({ parent }) => !pids.has(parent)).map(({ pid }) => pid);
}

/**
 * Resolves when the tree is empty or has only zombies, which stay forever in a container without an init.
 * While processes remain, it calls `onChange` at the start and after one of them has exited.
 */
export async function treeExit(leader: number, onChange: () => void): Promise<void> {
  const isRunning = (stat: ProcessStat | null): boolean => stat?.sid === leader && !stat.isZombie;
  for (;;) {
    const members = treeMembers(leader);
    const running = members.filter(isRunning);
    if (running.length === 0 && (members.some(({ group }) => group === leader) || !sendSignal(-leader, 0))) {
      sendSignal(-leader, "SIGKILL"); // in case the scan missed a process that was forked meanwhile
      return;
    }
    onChange();
    do await delay(POLL_INTERVAL_MS);
    while (running.length > 0 && running.every(({ pid }) => isRunning(processStat(pid))));
  }
}

/** Lists the tree's processes. It repeats until no PID is new, because a process can fork and exit meanwhile. */
export function treeMembers(leader: number): readonly ProcessStat[] {
  const seen = new Set<number>();
  const members: ProcessStat[] = [];
  for (let pass = 0; pass < SCAN_PASSES_MAX; pass++) {
    const pids = processIds().filter((pid) => !seen.has(pid));
    if (pids.length === 0) break;
    for (const pid of pids) {
      seen.add(pid);
      const stat = processStat(pid);
      if (stat?.sid === leader) members.push(stat);
    }
  }
  return members;
}
