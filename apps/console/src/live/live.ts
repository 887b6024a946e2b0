// Connects a tab's views to the change stream, and decides whether the tab is live.

import { batch, computed, signal } from "@preact/signals";
import { isAtOrBelow } from "../keys/path.ts";
import { connect } from "./connection.ts";
import type { FromStream, KeyEvent, StreamState, ToStream } from "./messages.ts";
import { watchedDirectories } from "./patterns.ts";
import { continueWithoutStream, deliver, invalidateViews, outdatedCount, restartViews } from "./view.ts";

/** Limits the render rate. */
const BATCH_MS = 150;
/** The server reports progress every 5 s. A frozen server, a dead link or a dead worker is silent for longer. */
const SILENT_MS = 8_000;

/** The credentials shared by all tabs. Undefined until the stream reports them. */
export const credentials = signal<string | null | undefined>(undefined);
export const streamState = signal<StreamState>("connecting");

/** `live` means that events arrive and that no view is outdated. */
export const liveness = computed(() =>
  streamState.value === "live" && outdatedCount.value > 0 ? "updating" : streamState.value,
);

/** The directories of the stream's last start. Empty while the next start is awaited. */
let directories: readonly string[] = [];
let waiting: KeyEvent[] = [];
let flushedAtMs = 0;
let silence: ReturnType<typeof setTimeout> | undefined;
let send: ((message: ToStream) => void) | null = null;

/** Connects to the stream. */
export function startLive(): void {
  send = connect((message) => batch(() => receive(message)));
}

/** Switches to new credentials, or to none if `header` is null. */
export function useCredentials(header: string | null): void {
  send?.({ type: "login", authorization: header });
}

/**
 * Makes this tab's views read again after a change of permissions, and restarts the stream unless it already watches
 * the right directories. A restart cancels the reads of all tabs, so only the first tab that notices must ask for one.
 */
export function followPermissions(readPatterns: readonly string[]): void {
  if (JSON.stringify(watchedDirectories(readPatterns)) === JSON.stringify(directories))
    return invalidateViews();
  become("connecting");
  send?.({ type: "restart" });
}

/** Reports whether the stream covers a key and its descendants. */
export function isWatched(key: string): boolean {
  return directories.some((directory) => isAtOrBelow(key, directory));
}

function receive(message: FromStream): void {
  switch (message.type) {
    case "login":
      credentials.value = message.authorization;
      break;
    case "state":
      become(message.state);
      break;
    case "start":
      directories = message.directories;
      waiting = [];
      restartViews(message.index);
      break;
    case "events":
      if (waiting.length === 0) setTimeout(flush, Math.max(0, flushedAtMs + BATCH_MS - performance.now()));
      for (const event of message.events) waiting.push(event);
      become("live");
      break;
  }
}

function flush(): void {
  deliver(waiting.splice(0));
  flushedAtMs = performance.now();
}

function become(state: StreamState): void {
  streamState.value = state;
  clearTimeout(silence);
  // The stream may continue after a silence, and has then missed nothing.
  if (state === "live") silence = setTimeout(() => (streamState.value = "broken"), SILENT_MS);
  else if (state === "connecting") restartViews(null);
  else continueWithoutStream();
  if (state === "connecting" || state === "refused") directories = [];
}
