// Measures the CPU time of the server and the load generator, and the foreign load, during a sample.

import { cpuSeconds, machineTime, ownCpuSeconds } from "./cpu-time.ts";
import type { MachineTime } from "./cpu-time.ts";

export interface CpuUse {
  /** Summed over all server processes. */
  readonly cpuSeconds: number;
  /** The CPU time of wrk and of this process. */
  readonly generatorSeconds: number;
  /** The fraction of the machine used by neither the server nor the load generator. */
  readonly foreignShare: number;
}

/** Starts measuring. If wrk generates the load, call the returned function after wrk has exited. */
export function startMeter(serverPids: readonly number[], wrkPid?: number): () => CpuUse {
  const machine = machineTime();
  const server = cpuSeconds(serverPids);
  // Count wrk's time so far. At the end, its total appears among this process's exited children.
  const own = ownCpuSeconds() + cpuSeconds(wrkPid === undefined ? [] : [wrkPid]);
  return () => {
    const serverSeconds = cpuSeconds(serverPids) - server;
    const generatorSeconds = ownCpuSeconds() - own;
    const ours = serverSeconds + generatorSeconds;
    return {
      cpuSeconds: serverSeconds,
      generatorSeconds,
      foreignShare: foreignShare(machine, machineTime(), ours),
    };
  };
}

/**
 * Returns the busy fraction of the machine, excluding `ourSeconds`. Clamped to 0 because the counters are
 * coarse.
 */
export function foreignShare(from: MachineTime, to: MachineTime, ourSeconds: number): number {
  const foreign = to.busySeconds - from.busySeconds - ourSeconds;
  return Math.max(0, foreign / (to.totalSeconds - from.totalSeconds));
}
