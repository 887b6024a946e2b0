// Metrics of the keys API: requests by method, failures by status, and latency. Watches are not counted. Hot
// path.

import { GrpcMetrics } from "../../../stats/grpc-metrics.ts";
import { fastHistogram, type DurationHistogram } from "../../../stats/metrics.ts";
import { RouteMetrics } from "../../../stats/route-metrics.ts";
import { StreamMetrics } from "../../../streams/metrics.ts";

/** Method labels. Quorum reads are counted separately as QGET. */
export type CountedMethod = "GET" | "QGET" | "HEAD" | "PUT" | "POST" | "DELETE";

/** Metrics for one method. */
export class KeyMethodMetrics {
  /** Requests that were valid and authorized. */
  received: number = 0;
  readonly durations: DurationHistogram = fastHistogram();
  /** Received requests that failed, by HTTP status. */
  readonly failed: Map<number, number> = new Map();

  /** Counts a failure. */
  fail(status: number): void {
    this.failed.set(status, (this.failed.get(status) ?? 0) + 1);
  }
}

/** The keys API metrics of one member. */
export class KeyMetrics {
  /** Watch streams and listings under `/kv/`. */
  readonly streams: StreamMetrics = new StreamMetrics();
  /** @internal */
  readonly routes: RouteMetrics = new RouteMetrics();
  /** @internal */
  readonly grpc: GrpcMetrics = new GrpcMetrics();
  readonly byMethod: Readonly<Record<CountedMethod, KeyMethodMetrics>> = {
    GET: new KeyMethodMetrics(),
    QGET: new KeyMethodMetrics(),
    HEAD: new KeyMethodMetrics(),
    PUT: new KeyMethodMetrics(),
    POST: new KeyMethodMetrics(),
    DELETE: new KeyMethodMetrics(),
  };
}
