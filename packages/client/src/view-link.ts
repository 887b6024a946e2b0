// Connects a view (a Cache or a live value) to the watches that feed it. Unlike other consumers of a watch, a view
// needs whole transactions, and must learn about outages and progress.

import type { ClientError, EtcdError } from "./errors.ts";

/** A change in the connection of a {@link Cache} or a {@link Live} value. */
export type ViewStatus =
  | { readonly type: "connected" }
  | {
      /** The view keeps its contents, which may go stale, and retries until it is closed. */
      readonly type: "disconnected";
      readonly error: ClientError | EtcdError;
    }
  | {
      /**
       * The view has missed changes and reads its keys again. If the cluster was restored, the new contents can
       * be older than the current ones.
       */
      readonly type: "gap";
      readonly error: EtcdError;
    };

/** The state and callbacks that the consecutive watches of one view share. */
export interface ViewLink {
  /** True once a stream has delivered an event or a comment, which proves that no proxy blocks streams. */
  hasStreamed: boolean;
  /** The number of streams that timed out before they delivered anything. */
  streamTimeouts: number;
  /** The time until which the view uses long polls, because its stream failed. */
  pausedUntilMs: number;
  /** Called with each observation, including repeats. */
  report(status: ViewStatus): void;
  /** Called before a routine read. The view reports this gap only if the read shows that it has missed changes. */
  suspectGap(error: EtcdError): void;
  /** Called once the view has consumed every event up to `etcdIndex`. */
  advance(etcdIndex: number): void;
}

/** Adds the internal option with which a view calls `follow` and `watch`. */
export type WithView<Options> = Options & { readonly view?: ViewLink | undefined };
