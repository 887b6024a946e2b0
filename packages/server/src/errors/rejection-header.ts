// Separate from rejection.ts, because the HTTP engines must not load the store.

/** The response header whose value is a `RejectionReason`. */
export const REJECTION_HEADER = "X-Kv-Rejected";
