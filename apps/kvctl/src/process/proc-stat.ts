// Reads Linux's process table. On other systems, the table appears empty.

import { existsSync, readFileSync, readdirSync, readlinkSync } from "node:fs";
import { constants } from "node:os";

/** Fields of /proc/PID/stat. */
export interface ProcessStat {
  readonly pid: number;
  readonly parent: number;
  readonly group: number;
  readonly sid: number;
  /** The foreground process group of the controlling terminal, or -1 without a terminal. */
  readonly foregroundGroup: number;
  /** Whether all threads have exited. */
  readonly isZombie: boolean;
  /** Whether a signal has suspended the process. */
  readonly isStopped: boolean;
  /** Bit masks for {@link hasSignal}. */
  readonly ignoredSignals: number;
  readonly caughtSignals: number;
  /** The number of the signal that killed a zombie. It is 0 after a normal exit, and for another user's process. */
  readonly fatalSignal: number;
}

let isOwnProc: boolean | undefined;

/** Returns whether /proc exists and belongs to this PID namespace. */
export function hasProc(): boolean {
  return (isOwnProc ??= existsSync("/proc/self/stat") && readlinkSync("/proc/self") === String(process.pid));
}

/** Returns null if the process does not exist or is not visible. */
export function processStat(pid: number): ProcessStat | null {
  if (!hasProc()) return null;
  let stat: string;
  try {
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
    sid: field(6),
    foregroundGroup: field(8),
    isZombie: fields[0] === "Z" && field(20) <= 1,
    isStopped: fields[0] === "T",
    ignoredSignals: field(33),
    caughtSignals: field(34),
    fatalSignal: field(52) & 0x7f,
  };
}

/** Lists all visible processes. */
export function processIds(): readonly number[] {
  return hasProc() ? readdirSync("/proc").map(Number).filter(Number.isInteger) : [];
}

/** Returns whether a mask of {@link ProcessStat} contains a signal. */
export function hasSignal(mask: number, signal: NodeJS.Signals): boolean {
  return (mask & (1 << (constants.signals[signal] - 1))) !== 0;
}
