// Tracks the selected key and keeps it up to date.

import { signal } from "@preact/signals";
import { isWatched, readWithChanges, type ChangeListener } from "../live/live.ts";
import type { KeyEvent } from "../live/messages.ts";
import { Code, ignoreNotFound, isCode, messageOf, requestJson } from "../session/api.ts";
import { readableForm } from "../session/me.ts";
import {
  isKnownDirectory,
  namesInPatterns,
  openDirectory,
  refreshDirectory,
  retryDirectories,
} from "./directories.ts";
import { isRemoval } from "./names.ts";
import { encodeKey, isAtOrBelow } from "./path.ts";
import { readNodes, valueOf, type StoredValue } from "./value.ts";

/** The poll interval for unwatched keys: hidden keys, and those beyond the stream limit. */
const POLL_MS = 5_000;

/** The state of the selected key. */
export type Shown =
  | { readonly kind: "loading"; readonly key: string }
  | { readonly kind: "directory"; readonly key: string }
  | { readonly kind: "value"; readonly key: string; readonly value: StoredValue }
  /** `last` is the previous value, if the key was deleted while selected. */
  | {
      readonly kind: "missing";
      readonly key: string;
      readonly last: StoredValue | null;
      readonly hasExpired: boolean;
    }
  | { readonly kind: "problem"; readonly key: string; readonly message: string; readonly isDenied: boolean };

export const shown = signal<Shown>({ kind: "directory", key: "" });

let reading: AbortController | null = null;

/** Selects a key. */
export function show(key: string): void {
  if (shown.value.key === key && shown.value.kind !== "problem") return;
  shown.value = { kind: "loading", key };
  void read(key);
}

/** Reloads the selected key, for example after a write. */
export function refresh(): Promise<void> {
  return read(shown.value.key);
}

/** Retries the reads that failed while the server was down. */
export function retry(): void {
  if (shown.value.kind === "problem") void refresh();
  retryDirectories();
}

async function read(key: string): Promise<void> {
  reading?.abort();
  const { signal: gone } = (reading = new AbortController());
  try {
    const found = await fetchShown(key, gone);
    if (gone.aborted) return;
    const previous = shown.value;
    if (found.kind === "missing" && previous.kind === "missing" && previous.key === key) return;
    const last = previous.kind === "value" && previous.key === key ? previous.value : null;
    shown.value = found.kind === "missing" ? { ...found, last } : found;
  } catch (error) {
    if (gone.aborted) return;
    shown.value = {
      kind: "problem",
      key,
      message: messageOf(error),
      isDenied: isCode(error, Code.Unauthorized),
    };
  }
}

async function fetchShown(key: string, gone: AbortSignal): Promise<Shown> {
  if (isKnownDirectory(key) === true || (await isDirectory(key, gone))) {
    openDirectory(key);
    return { kind: "directory", key };
  }
  const value = await readValue(key, gone);
  return value === null
    ? { kind: "missing", key, last: null, hasExpired: false }
    : { kind: "value", key, value };
}

/** Checked before reading the value, because a GET of a large directory has a large response. */
async function isDirectory(key: string, gone: AbortSignal): Promise<boolean> {
  if (isKnownDirectory(key) === false) return false;
  const form = readableForm(key);
  // A permission under the key implies a directory, and the server would deny the request.
  if (form === null && namesInPatterns(key).length > 0) return true;
  const path = `/ui/api/names${encodeKey(form ?? key)}`;
  const found = await requestJson<{ names: object | null }>(path, { signal: gone }).catch(ignoreNotFound);
  return found !== null && found.names !== null;
}

/**
 * Returns a key's current value, or null if it does not exist.
 */
export async function readValue(key: string, gone: AbortSignal): Promise<StoredValue | null> {
  const { found, changes } = await readWithChanges(() => readNodes([key], gone), gone);
  const later = changes.findLast((event) => event.node.key === key);
  if (later !== undefined) return isRemoval(later) ? null : valueOf(later.node);
  return found.nodes.map(valueOf)[0] ?? null;
}

/** Applies watch events to the selected key. */
export const shownListener: ChangeListener = {
  restart: () => void (shown.value.kind === "loading" || refresh()),
  changed(events) {
    const { key } = shown.value;
    const at = events.findLastIndex((one) => isAbout(one, key));
    const event = events[at];
    if (event !== undefined) void apply(event, key);
    if (shown.value.kind !== "missing") return;
    // A write under a deleted directory recreates it without a separate event.
    const isBack = events
      .slice(at + 1)
      .some((one) => !isRemoval(one) && isAtOrBelow(one.node.key ?? "", key));
    if (isBack) void refresh();
  },
};

function isAbout(event: KeyEvent, key: string): boolean {
  const changed = event.node.key ?? "";
  return changed === key ? key !== "" : isRemoval(event) && isAtOrBelow(key, changed);
}

async function apply(event: KeyEvent, key: string): Promise<void> {
  const now = shown.value;
  if (now.kind === "value" && event.node.modifiedIndex <= now.value.modifiedIndex) return;
  if (isRemoval(event)) {
    const last = now.kind === "value" ? now.value : null;
    reading?.abort();
    shown.value = { kind: "missing", key, last, hasExpired: event.action === "expire" };
    return;
  }
  if (event.node.dir === true) {
    await refresh();
    return;
  }
  reading?.abort();
  shown.value = { kind: "value", key, value: valueOf(event.node) };
}

/** Polls the selected key while the tab is visible, unless a stream covers it. */
export function pollUnwatched(): void {
  setInterval(() => {
    const { key, kind } = shown.value;
    if (document.hidden || isWatched(key) || kind === "loading") return;
    if (kind === "directory") refreshDirectory(key);
    else void refresh();
  }, POLL_MS);
}
