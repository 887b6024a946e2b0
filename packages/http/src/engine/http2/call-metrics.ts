// What the gRPC transport reports about its calls.

/** Counts the calls of one method. */
export interface CallCounter {
  /** Returns the time to pass to `finish`. */
  start(): number;
  finish(code: number, startMs: number): void;
}

/** The counters of a transport. A call whose path is not in `byMethod` adds only its bytes. */
export interface CallMetrics {
  readonly byMethod: ReadonlyMap<string, CallCounter>;
  receivedBytes: number;
  sentBytes: number;
}
