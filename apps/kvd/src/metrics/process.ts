// Metrics of the Node.js process: prom-client's defaults, with the event-loop lag corrected.

import { collectDefaultMetrics, Gauge, type Registry } from "prom-client";

/** The interval of the timer that samples event-loop lag. A shorter one would wake an idle process more often. */
const LAG_SAMPLE_INTERVAL_MS = 100;

/** The statistics that include the interval. It does not shift the standard deviation. */
const LAG_STATISTICS = ["min", "max", "mean", "p50", "p90", "p99"] as const;

export function addProcessMetrics(registry: Registry): void {
  collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision: LAG_SAMPLE_INTERVAL_MS });
  for (const statistic of LAG_STATISTICS) subtractSampleInterval(registry, statistic);
}

/** Replaces a lag gauge. Node.js records the time between two samples, which is the interval plus the lag. */
function subtractSampleInterval(registry: Registry, statistic: string): void {
  const name = `nodejs_eventloop_lag_${statistic}_seconds`;
  const sampled = registry.getSingleMetric(name);
  if (sampled === undefined) throw new Error(`prom-client has no metric ${name}`);
  registry.removeSingleMetric(name);
  const gauge: Gauge = new Gauge({
    name,
    help: `Event-loop lag since the previous scrape (${statistic}).`,
    registers: [registry],
    async collect() {
      const seconds = (await sampled.get()).values[0]?.value ?? 0;
      // Without a sample since the previous scrape, the mean is NaN and the minimum is 2^63 nanoseconds.
      gauge.set(seconds < 2 ** 32 ? Math.max(0, seconds - LAG_SAMPLE_INTERVAL_MS / 1_000) : 0);
    },
  });
}
