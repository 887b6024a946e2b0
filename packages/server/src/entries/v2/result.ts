// The result of a v2 request.

import type { Listing, StoreEvent, Watcher } from "@kv/store";

/**
 * The result of a request: an event, a large directory listing (which must be consumed or closed), or a
 * watcher.
 */
export type Result =
  | { readonly event: StoreEvent; readonly listing: null; readonly watcher: null }
  | { readonly event: null; readonly listing: Listing; readonly watcher: null }
  | { readonly event: null; readonly listing: null; readonly watcher: Watcher };
