// Loads the changes that the server retains from before the console was opened.

import { watchedDirectories } from "../live/patterns.ts";
import type { KeyEvent } from "../live/messages.ts";
import { watch } from "../live/watch.ts";
import { ApiError, requestJson } from "../session/api.ts";
import { me as currentUser, type Me } from "../session/me.ts";
import { addHistory, type Change } from "./feed.ts";

/** How far back to read. The feed keeps no more changes than this. */
const HISTORY_INDEXES = 1_000;

const INTERRUPTED = "The response was interrupted.";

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
    return messageOf(error);
  }
}

/** Reads the whole event of a change whose values the feed has truncated. Resolves to it or to an error message. */
export async function loadEvent({ key, index }: Change, signal: AbortSignal): Promise<KeyEvent | string> {
  try {
    for await (const message of watch(watchedDirectories(currentUser.value?.read ?? []), index, signal)) {
      const events = message.type === "changes" ? message.events : [];
      const event = events.find(({ node }) => node.key === key && node.modifiedIndex === index);
      if (event !== undefined) return event;
      if (message.type === "gap" || message.index >= index)
        return "The server no longer has the values of this change, so it cannot be shown or reverted.";
    }
    return INTERRUPTED;
  } catch (error) {
    return messageOf(error);
  }
}

function messageOf(error: unknown): string {
  return error instanceof ApiError ? error.message : INTERRUPTED;
}
