// Reads Linux's process table. On other systems, the table appears empty.

import { readFileSync, readdirSync, readlinkSync } from "node:fs";

/** Fields of /proc/PID/stat. */
export interface ProcessStat {
  readonly pid: number;
  readonly parent: number;
  readonly group: number;
  readonly session: number;
  /** The foreground process group of the controlling terminal, or -1 without a terminal. */
  readonly foregroundGroup: number;
  /** Whether all threads have exited. */
  readonly isZombie: boolean;
  /** Whether a signal has suspended the process. */
  readonly isStopped: boolean;
  /** The number of the signal that killed a zombie. It is 0 after a normal exit, and for another user's process. */
  readonly fatalSignal: number;
}

let hasProc: boolean | undefined;

/** Returns null if the process does not exist or is not visible. */
export function processStat(pid: number): ProcessStat | null {
  let stat: string;
  try {
    // /proc may belong to another PID namespace.
    hasProc ??= readlinkSync("/proc/self") === String(process.pid);
    if (!hasProc) return null;
    stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  } catch {
    return null;
  }
  // The name in parentheses may contain spaces. In proc(5), the field after it has the number 3.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const field = (number: number): number => Number(fields[number - 3]);
  return {
    pid,
    parent: field(4),
    group: field(5),
    session: field(6),
    foregroundGroup: field(8),
    isZombie: fields[0] === "Z" && field(20) <= 1,
    isStopped: fields[0] === "T",
    fatalSignal: field(52) & 0x7f,
  };
}

/** Lists all visible processes. */
export function processIds(): readonly number[] {
  return processStat(process.pid) === null ? [] : readdirSync("/proc").map(Number).filter(Number.isInteger);
}
