// Notifies open watches of each change to the accounts, so that a revocation takes effect before their next event.

import { ChurnMap } from "@kv/http/internal/runtime";
import type { StoreEvent } from "@kv/store";
import type { LocalState } from "../api/local-state.ts";
import { isAccountPath } from "../entries/auth-paths.ts";

/** An open watch of any API. */
export interface OpenWatch {
  /** Makes the watch check its permissions before it sends another event. It runs during a write, so it must not read the store. */
  reauthorize(): void;
}

/** The open watches of one API. It listens to the store only while it has any. */
export class Reauthorizer {
  readonly #local: LocalState;
  readonly #watches = new ChurnMap<OpenWatch, OpenWatch>();

  constructor(local: LocalState) {
    this.#local = local;
  }

  add(watch: OpenWatch): void {
    if (this.#watches.size === 0) this.#local.store.changes.listeners.add(this.#onChange);
    this.#watches.set(watch, watch);
  }

  /** Idempotent. */
  delete(watch: OpenWatch): void {
    this.#watches.delete(watch);
    if (this.#watches.size === 0) this.#local.store.changes.listeners.delete(this.#onChange);
  }

  /** A null event means that a snapshot has replaced the store. */
  readonly #onChange = (event: StoreEvent | null): void => {
    if (event !== null && !isAccountPath(event.node.key)) return;
    for (const [watch] of this.#watches) watch.reauthorize();
  };
}
