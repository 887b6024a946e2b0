// Responses and latency by route. Route names come from the code, never from a request, so they are bounded.

import { fastHistogram, type DurationHistogram } from "./metrics.ts";

/** The metrics of one route. */
export class RouteCounts {
  readonly byStatus: Map<number, { count: number }> = new Map();
  /** The time until the response starts. It omits blocking queries. */
  readonly durations: DurationHistogram = fastHistogram();

  count(status: number): void {
    const counter = this.byStatus.get(status);
    if (counter === undefined) this.byStatus.set(status, { count: 1 });
    else counter.count++;
  }
}

/** The metrics of all routes of a client handler. */
export class RouteMetrics {
  readonly byRoute: Map<string, RouteCounts> = new Map();

  /** Returns the metrics of a route, and creates them if necessary. */
  of(route: string): RouteCounts {
    let counts = this.byRoute.get(route);
    if (counts === undefined) this.byRoute.set(route, (counts = new RouteCounts()));
    return counts;
  }
}
