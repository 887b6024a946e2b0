// Reads the memory limit of this process's cgroup. `process.constrainedMemory` ignores the limits of parent groups,
// and treats the soft limit of cgroup v1, which is only a reservation, as a limit.

import { readFileSync } from "node:fs";

/**
 * Returns the minimum of `reportedBytes`, which comes from Node.js, and the limits of the group and its ancestors. It
 * ignores `reportedBytes` if that is a soft limit.
 */
export function cgroupLimitBytes(
  reportedBytes: number,
  read: (path: string) => string | null = readIfPossible,
): number {
  const membership = read("/proc/self/cgroup") ?? "";
  const v1 = /^\d+:(?:\w+,)*memory(?:,\w+)*:(.*)$/m.exec(membership)?.[1];
  const names = (v1 ?? /^0::(.*)$/m.exec(membership)?.[1] ?? "").split("/");
  const root = v1 === undefined ? "/sys/fs/cgroup" : "/sys/fs/cgroup/memory";
  // Above memory.high, the kernel throttles the process so much that it misses heartbeats.
  const files = v1 === undefined ? ["memory.max", "memory.high"] : ["memory.limit_in_bytes"];
  const limitsIn = (fileNames: readonly string[]): number[] =>
    names
      .map((_, depth) => root + names.slice(0, depth + 1).join("/"))
      .flatMap((group) => fileNames.flatMap((file) => read(`${group}/${file}`) ?? []))
      .map((text) => Number(text) || Infinity);
  const isSoft = limitsIn(["memory.soft_limit_in_bytes"]).includes(reportedBytes);
  return Math.min(isSoft ? Infinity : reportedBytes, ...limitsIn(files));
}

function readIfPossible(path: string): string | null {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return null; // another operating system, or a group outside the container
  }
}
