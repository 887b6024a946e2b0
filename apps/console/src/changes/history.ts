// Loads the changes that the server retains from before the console was opened.

import { watchedDirectories } from "../live/patterns.ts";
import type { KeyEvent } from "../live/messages.ts";
import { watch } from "../live/watch.ts";
import { ApiError, requestJson } from "../session/api.ts";
import type { Me } from "../session/me.ts";
import { addHistory } from "./feed.ts";

/** How far back to read. The feed keeps no more changes than this. */
const HISTORY_INDEXES = 1_000;

/** Adds recent changes to the feed. Resolves to an error message, or null on success or abort. */
export async function loadHistory(signal: AbortSignal): Promise<string | null> {
  try {
    const me: Me = await requestJson("/ui/api/me", { signal });
    const directories = watchedDirectories(me.read);
    if (directories.length === 0) return null;
    const events: KeyEvent[] = [];
    for await (const message of watch(directories, Math.max(1, me.index - HISTORY_INDEXES), signal)) {
      if (message.type === "changes") events.push(...message.events);
      if (message.type !== "gap" && message.index >= me.index) break;
    }
    signal.throwIfAborted();
    addHistory(events);
    return null;
  } catch (error) {
    if (signal.aborted) return null;
    return error instanceof ApiError ? error.message : "The response was interrupted.";
  }
}
