// Opens the streams of etcd's v3 Watch method, and passes the store's changes on to them.

import type { StoreEvent } from "@kv/store";
import type { LocalState } from "../../api/local-state.ts";
import type { V3Service } from "../../api/v3-api.ts";
import type { StreamMetrics } from "../metrics.ts";
import { Reauthorizer } from "../reauthorizer.ts";
import { StreamScheduler } from "../stream-scheduler.ts";
import { RangeFeeds } from "./range-feeds.ts";
import { RevisionReader } from "./revision-reader.ts";
import { UnsentOutput } from "./unsent-output.ts";
import { WatchCall, type CallContext } from "./watch-call.ts";
import type { WatchOptions } from "./watch-session.ts";

/** The v3 watches of one member. It does not depend on HTTP, so that the simulator can use it. */
export class WatchHub {
  readonly #context: CallContext;
  readonly #reauthorizer: Reauthorizer;
  #seenIndex = 0;

  constructor(local: LocalState, keys: V3Service["keys"], metrics: StreamMetrics) {
    const unsent = new UnsentOutput(metrics);
    const reader = new RevisionReader(local, keys, unsent);
    const scheduler = new StreamScheduler(local, reader);
    this.#reauthorizer = new Reauthorizer(local);
    const remove = (call: WatchCall): void => {
      scheduler.delete(call);
      this.#reauthorizer.delete(call);
      if (scheduler.size > 0) return;
      local.store.changes.listeners.delete(this.#onChange);
      reader.reset();
    };
    this.#context = { local, metrics, reader, unsent, scheduler, feeds: new RangeFeeds(), remove };
  }

  /** Opens a stream of encoded responses. The caller must iterate until it throws, or call `return`. */
  open(options: WatchOptions): WatchCall {
    const { local, scheduler } = this.#context;
    const call = new WatchCall(options, this.#context);
    this.#seenIndex = local.store.index;
    local.store.changes.listeners.add(this.#onChange);
    this.#reauthorizer.add(call);
    scheduler.add(call);
    return call;
  }

  /** Fails all open and future streams, so that their clients fail over. */
  stop(): void {
    this.#context.scheduler.stop();
  }

  readonly #onChange = (event: StoreEvent | null): void => {
    const { local, feeds, reader } = this.#context;
    if (event === null) {
      reader.reset();
      feeds.replaced(this.#seenIndex, local.store.index);
    } else feeds.written(event);
    this.#seenIndex = local.store.index;
  };
}
