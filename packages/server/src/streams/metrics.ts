// Metrics of watch streams and listings, as plain fields that are read at scrape time.

/** The state of the watch streams and listings of one handler. */
export class StreamMetrics {
  /** Open watch streams. */
  streams: number = 0;
  /** Times that a stream lost events, and sent a gap or a reset. */
  gaps: number = 0;
  /** Large listings and initial states that are being sent. */
  listings: number = 0;
  /** Large listings and initial states that wait for a slot. */
  listingsWaiting: number = 0;
}
