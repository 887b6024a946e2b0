// The server's time source. Deadlines use monotonic time. Wall-clock time is used only in entries (TTLs,
// SYNC) and in output.

import type { Clock as DriverClock } from "@kv/raft/node";
import { systemClock as transportClock, type Clock as TransportClock } from "@kv/rafthttp";

/** Monotonic time, wall-clock time and timers. The raft driver and the transport use it too. */
export interface Clock extends DriverClock, TransportClock {
  /**
   * Unix time in nanoseconds. Calls within one millisecond return increasing values, so that keys with equal
   * TTLs expire in the order in which they were written.
   */
  unixNanos(): bigint;
}

const NANOS_PER_MS = 1_000_000n;
let lastNanos = 0n;

/** The system clock. Its timers do not keep the process alive; the listeners do. */
export const systemClock: Clock = {
  now: () => performance.now(),
  unixMs: () => Date.now(),
  unixNanos: () => {
    const nanos = BigInt(Date.now()) * NANOS_PER_MS;
    lastNanos = lastNanos >= nanos && lastNanos - nanos < NANOS_PER_MS ? lastNanos + 1n : nanos;
    return lastNanos;
  },
  after: (delayMs, callback) => transportClock.after(delayMs, callback),
  defer: (callback) => {
    setImmediate(callback);
  },
};

/** Calls `callback` every `intervalMs`. Returns a function that cancels it. */
export function every(clock: Clock, intervalMs: number, callback: () => void): () => void {
  let cancel = clock.after(intervalMs, tick);
  function tick(): void {
    cancel = clock.after(intervalMs, tick);
    callback();
  }
  return () => cancel();
}
