// Counts the calls of the v3 API by method and status code. Method names come from the code, never from a request, so
// they are bounded.

import { DurationHistogram } from "./metrics.ts";

/** The names of gRPC's status codes by number, as Go spells them. */
export const GRPC_CODE_NAMES: readonly string[] = (
  "OK Canceled Unknown InvalidArgument DeadlineExceeded NotFound AlreadyExists PermissionDenied ResourceExhausted " +
  "FailedPrecondition Aborted OutOfRange Unimplemented Internal Unavailable DataLoss Unauthenticated"
).split(" ");

/** etcd's bucket bounds in seconds. */
const BOUNDS: readonly number[] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10];

/** The metrics of one method. */
export class MethodCounts {
  started = 0;
  /** The calls that have ended, by status code. */
  readonly handled: number[] = GRPC_CODE_NAMES.map(() => 0);
  readonly durations: DurationHistogram = new DurationHistogram(BOUNDS);

  /** Counts a new call, and returns the time to pass to `finish`. */
  start(): number {
    this.started++;
    return performance.now();
  }

  finish(code: number, startMs: number): void {
    this.handled[code]!++;
    this.durations.observe((performance.now() - startMs) / 1_000);
  }
}

/** The HTTP/2 engine counts gRPC calls, because it ends some without their handler. The router counts JSON calls. */
export class GrpcMetrics {
  /** By gRPC path. As in etcd, a call of an unknown method is not counted. */
  readonly byMethod: Map<string, MethodCounts> = new Map();
  /** The size of gRPC messages, including their prefixes. */
  receivedBytes = 0;
  sentBytes = 0;

  /** Adds a method, unless it is known. */
  declare(path: string): void {
    if (!this.byMethod.has(path)) this.byMethod.set(path, new MethodCounts());
  }
}
