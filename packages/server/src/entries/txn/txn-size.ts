// The size limits of a transaction. This file imports nothing, because kvctl loads it on every start.

/** The most checks, reads and writes in a transaction, each. Applying it blocks the event loop. */
export const TXN_ITEMS_MAX = 128;

/** The largest transaction. The HTTP API applies this limit to the body. */
export const TXN_MAX_BYTES: number = 1024 * 1024;

/** A recursive delete takes time in proportion to its subtree. */
export const RECURSIVE_DELETES_MAX = 8;
