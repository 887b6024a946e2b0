// Runs a simulator's seeds on all cores. Results arrive in the order of the seeds, so that a run's output and digest
// do not depend on the number of cores.

import { availableParallelism } from "node:os";
import { Tinypool } from "tinypool";

/** Seeds are queued ahead, so that one slow seed does not leave the other threads idle. */
const QUEUED_PER_THREAD = 16;

export async function* runSeeds(module, tasks) {
  const maxThreads = availableParallelism();
  const pool = new Tinypool({ filename: module.href, name: "runSeed", minThreads: maxThreads, maxThreads });
  const queued = [];
  try {
    for (const task of tasks) {
      const result = pool.run(task);
      void Promise.allSettled([result]); // a rejection is reported in its turn, unless the caller has stopped by then
      if (queued.push(result) === maxThreads * QUEUED_PER_THREAD) yield await queued.shift();
    }
    for (const result of queued) yield await result;
  } finally {
    await pool.destroy();
  }
}
