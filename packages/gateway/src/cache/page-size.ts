// Adapts the number of keys per range request. Values can be a megabyte each and links can be slow, but every
// response must arrive within the call timeout.

import type { KeyValue } from "../etcd/messages.ts";

const INITIAL_KEYS = 100;

/**
 * A page grows beyond `USUAL_KEYS` only to a fraction of the keys read so far. Larger pages save etcd work, but are
 * expensive if the values suddenly become large.
 */
const USUAL_KEYS = 1_000;
const READ_FRACTION = 1 / 8;
const KEYS_MAX = 5_000;

/** About one second at 32 Mbit/s. */
const TARGET_BYTES = 4 * 1024 * 1024;

/** Estimates the page size from earlier responses and timeouts. */
export class PageSize {
  keys: number = INITIAL_KEYS;
  #max = KEYS_MAX;

  /** Sizes the next page on the assumption that its values resemble this page's. */
  onPage(kvs: readonly KeyValue[], keysRead: number): void {
    if (kvs.length === 0) return;
    const bytes = kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 1);
    const fitting = Math.floor((TARGET_BYTES / bytes) * kvs.length);
    const allowed = Math.max(USUAL_KEYS, Math.floor(keysRead * READ_FRACTION));
    this.keys = Math.max(1, Math.min(this.#max, allowed, fitting));
  }

  /** Lowers the limit after a timeout, so that the retry requests fewer keys. */
  onTimeout(): void {
    this.#max = Math.max(1, Math.floor(this.keys / 10));
    this.keys = this.#max;
  }
}
