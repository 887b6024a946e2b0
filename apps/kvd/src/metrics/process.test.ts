import { Registry } from "prom-client";
import { expect, test, vi } from "vitest";
import { addProcessMetrics } from "./process.ts";

const require = process.getBuiltinModule("node:module").createRequire(import.meta.url);

/** Returns the lag metrics of a process whose samples are `intervalNanos` apart. */
async function lagLines(intervalNanos: number): Promise<readonly string[]> {
  const histogram = {
    min: intervalNanos,
    max: intervalNanos,
    mean: intervalNanos,
    stddev: 0,
    percentile: () => intervalNanos,
    enable: () => true,
    reset: () => {},
  };
  const hooks = require("node:perf_hooks") as { monitorEventLoopDelay: () => unknown };
  using _ = vi.spyOn(hooks, "monitorEventLoopDelay").mockReturnValue(histogram);
  const registry = new Registry();
  addProcessMetrics(registry);
  return (await registry.metrics()).match(/^nodejs_eventloop_lag_(?:min|max|mean|p\d+)_seconds .*/gm) ?? [];
}

test.each([
  ["an idle event loop", 100e6, 0],
  ["a timer that fires early", 99.5e6, 0],
  ["a blocked event loop", 350e6, 0.25],
  ["no samples", Number.NaN, 0],
])("event-loop lag excludes the sampling interval: %s", async (_, intervalNanos, seconds) => {
  const lines = await lagLines(intervalNanos);

  expect(lines).toHaveLength(6);
  for (const line of lines) expect(Number(line.split(" ")[1])).toBeCloseTo(seconds);
});
