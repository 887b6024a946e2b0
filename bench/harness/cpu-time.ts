// Reads process and machine CPU time and memory use from /proc. Linux only.

import { readdirSync, readFileSync } from "node:fs";

/** The kernel's unit for times in /proc: USER_HZ, 100 on all Linux platforms that Node runs on. */
const TICKS_PER_SECOND = 100;

/** Seconds since boot, summed over all CPUs. */
export interface MachineTime {
  /** Includes interrupts and steal time. */
  readonly busySeconds: number;
  readonly totalSeconds: number;
}

/** Returns the total user and system time of these processes, in seconds. */
export function cpuSeconds(pids: readonly number[]): number {
  return pids.reduce((sum, pid) => sum + processTime(statOf(pid)).ownSeconds, 0);
}

/** Like `cpuSeconds`, but in nanosecond resolution. It omits threads that have exited. */
export function preciseCpuSeconds(pids: readonly number[]): number {
  return pids
    .flatMap((pid) =>
      readdirSync(`/proc/${pid}/task`).map((thread) => `/proc/${pid}/task/${thread}/schedstat`),
    )
    .reduce((sum, file) => sum + Number.parseInt(readFileSync(file, "latin1"), 10) / 1e9, 0);
}

/** Returns the CPU time of this process and its exited children, in seconds. */
export function ownCpuSeconds(): number {
  const { ownSeconds, endedChildrenSeconds } = processTime(statOf("self"));
  return ownSeconds + endedChildrenSeconds;
}

/** Returns the total resident memory of these processes. */
export function residentBytes(pids: readonly number[]): number {
  return pids.reduce((sum, pid) => {
    const kibibytes = /^VmRSS:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, "latin1"))?.[1];
    if (kibibytes === undefined) throw new Error(`process ${pid} has no resident memory`);
    return sum + Number(kibibytes) * 1_024;
  }, 0);
}

/** Returns the machine's cumulative CPU time. */
export function machineTime(
  stat: string = readFileSync("/proc/stat", "latin1"),
): MachineTime & { readonly stealSeconds: number } {
  const line = /^cpu +(.*)$/m.exec(stat)?.[1];
  if (line === undefined) throw new Error("/proc/stat has no line about all CPUs");
  // Skip the two guest fields: user and nice already include them.
  const [user = 0, nice = 0, system = 0, idle = 0, iowait = 0, irq = 0, softirq = 0, steal = 0] = line
    .split(" ")
    .map((ticks) => Number(ticks) / TICKS_PER_SECOND);
  const busySeconds = user + nice + system + irq + softirq + steal;
  return { busySeconds, stealSeconds: steal, totalSeconds: busySeconds + idle + iowait };
}

/** Parses the CPU times from /proc/PID/stat. */
export function processTime(stat: string): { ownSeconds: number; endedChildrenSeconds: number } {
  // The name in parentheses may contain spaces. Field 3 is the first one after it.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const seconds = (field: number) => Number(fields[field - 3]) / TICKS_PER_SECOND;
  return { ownSeconds: seconds(14) + seconds(15), endedChildrenSeconds: seconds(16) + seconds(17) };
}

function statOf(pid: number | "self"): string {
  return readFileSync(`/proc/${pid}/stat`, "latin1");
}
