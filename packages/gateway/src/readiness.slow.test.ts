import process from "node:process";
import { setImmediate as nextIteration } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { GatewayReadiness } from "./readiness.ts";

function collectGarbage(): void {
  setFlagsFromString("--expose-gc");
  const collect: unknown = runInNewContext("gc");
  if (typeof collect !== "function") throw new Error("gc() is not available");
  collect();
}

test("times out a waiting request even after garbage collection", async () => {
  const client = new AbortController();
  const response = new GatewayReadiness(100).wait("state", client.signal);
  await nextIteration();
  collectGarbage();

  expect(await response).toContain("has not loaded etcd's keys yet");
});

test("does not leak memory for aborted waits", async () => {
  const readiness = new GatewayReadiness(60_000);
  const waitAndAbort = async (times: number): Promise<number> => {
    for (let count = 0; count < times; count++) {
      const client = new AbortController();
      const response = readiness.wait("state", client.signal);
      client.abort();
      await response;
    }
    await nextIteration();
    collectGarbage();
    return process.memoryUsage().heapUsed;
  };

  const before = await waitAndAbort(1_000);
  const after = await waitAndAbort(50_000);

  expect((after - before) / 50_000).toBeLessThan(100);
});
