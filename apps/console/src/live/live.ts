// Delivers events to listeners in batches. Recent events are retained, so a read can be brought up to date
// even if an event arrives before the response.

import { batch, signal } from "@preact/signals";
import { connect } from "./connection.ts";
import type { FromStream, KeyEvent, StreamState, ToStream } from "./messages.ts";
import { isAtOrBelow, isHidden } from "../keys/path.ts";

/** Limits the render rate. */
const BATCH_MS = 150;
const KEPT_EVENTS = 2_000;
/** Bounds memory use: values can be large, and a tab may stay open for days. */
const KEPT_UNITS = 16_000_000;
const RETRY_MS = 300;

/** The credentials shared by all tabs. Undefined until the stream reports them. */
export const credentials = signal<string | null | undefined>(undefined);
export const streamState = signal<StreamState>("connecting");

/** A consumer of watch events. */
export interface ChangeListener {
  /** Signals that changes up to `index` may be missing, so older data must be reloaded. */
  restart(index: number): void;
  changed(events: readonly KeyEvent[]): void;
}

const listeners = new Set<ChangeListener>();
let kept: KeyEvent[] = [];
/** Every event after this index is retained. */
let keptAfter = Number.POSITIVE_INFINITY;
let directories: readonly string[] = [];
let waiting: KeyEvent[] = [];
let connection: ((message: ToStream) => void) | null = null;

/** Connects to the stream. Listeners are notified in the given order. */
export function startLive(...others: readonly ChangeListener[]): void {
  for (const listener of others) listeners.add(listener);
  connection = connect(receive);
}

/** Adds a listener until `gone` is aborted. */
export function listen(listener: ChangeListener, gone: AbortSignal): void {
  listeners.add(listener);
  gone.addEventListener("abort", () => listeners.delete(listener));
}

/** Switches to new credentials, or to none if `header` is null. */
export function useCredentials(header: string | null): void {
  connection?.({ type: "login", authorization: header });
}

/** Reports whether a stream covers this key. */
export function isWatched(key: string): boolean {
  return !isHidden(key) && directories.some((directory) => isAtOrBelow(key, directory));
}

/**
 * Runs `read` and returns its result with the events since the response's index. Repeats the read if those
 * events are not all retained, which can happen when a lagging member responds.
 */
export async function readWithChanges<T extends { readonly index: number }>(
  read: () => Promise<T>,
  gone: AbortSignal,
): Promise<{ readonly found: T; readonly changes: readonly KeyEvent[] }> {
  for (;;) {
    const found = await read();
    // Without a stream, accept any response. Everything is reloaded when the stream starts.
    if (found.index >= keptAfter || keptAfter === Number.POSITIVE_INFINITY) {
      return { found, changes: kept.filter(({ node }) => node.modifiedIndex > found.index) };
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    gone.throwIfAborted();
  }
}

function receive(message: FromStream): void {
  switch (message.type) {
    case "login":
      credentials.value = message.authorization;
      break;
    case "state":
      streamState.value = message.state;
      break;
    case "start":
      keptAfter = message.index;
      directories = message.directories;
      kept = [];
      waiting = [];
      batch(() => listeners.forEach((listener) => listener.restart(message.index)));
      break;
    case "events":
      if (waiting.length === 0 && message.events.length > 0) setTimeout(flush, BATCH_MS);
      for (const event of message.events) {
        waiting.push(event);
      }
      break;
  }
}

function unitsOf({ node, prevNode }: KeyEvent): number {
  return [node, prevNode].reduce((sum, one) => sum + ((one?.value ?? one?.valueBase64)?.length ?? 0), 0);
}

function flush(): void {
  const events = waiting;
  waiting = [];
  if (events.length === 0) return;
  kept = kept.concat(events);
  let units = 0;
  const tooMany = kept.findLastIndex((event) => (units += unitsOf(event)) > KEPT_UNITS);
  const dropped = Math.max(tooMany + 1, kept.length - KEPT_EVENTS);
  if (dropped > 0) {
    keptAfter = kept[dropped - 1]?.node.modifiedIndex ?? keptAfter;
    kept = kept.slice(dropped);
  }
  batch(() => listeners.forEach((listener) => listener.changed(events)));
}
