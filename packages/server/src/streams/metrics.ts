// Metrics of watch streams and listings, as plain fields that are read at scrape time.

/** The state of the watch streams and listings of one handler. */
export class StreamMetrics {
  /** Open watch streams. */
  streams: number = 0;
  /** @internal Open watches of the v3 API. */
  v3Watches: number = 0;
  /** Times that a stream lost events, and sent a gap or a reset. */
  gaps: number = 0;
  /** Large listings and initial states that are being sent. */
  listings: number = 0;
  /** Large listings and initial states that wait for a slot. */
  listingsWaiting: number = 0;
  /** Estimated memory that responses buffer or keep alive. */
  readerBytes: number = 0;
  /** The budget for `readerBytes`. */
  readerLimitBytes: number = 0;
  /** Reads and watches that were rejected because the budget was full. */
  readersRejected: number = 0;
  /** Slow readers that were disconnected. */
  readersDropped: number = 0;
}
