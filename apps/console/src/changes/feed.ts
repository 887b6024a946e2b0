// Collects the latest change per key since the console was opened, for the Keys page.

import { signal } from "@preact/signals";
import { streamState, type ChangeListener } from "../live/live.ts";
import type { EventNode, KeyEvent } from "../live/messages.ts";
import { isRemoval } from "../keys/names.ts";
import { isAtOrBelow, parentOf } from "../keys/path.ts";
import { joinMoves, type JoinedEvent } from "./moves.ts";

const KEY_LIMIT = 1_000;
/** How long a tree row stays highlighted after a change. */
const TOUCHED_MS = 4_000;
const SHOWN_UNITS = 10_000;

/** One change to a key. */
export interface Change {
  readonly key: string;
  readonly index: number;
  readonly kind: "created" | "changed" | "moved" | "deleted" | "expired";
  readonly isDirectory: boolean;
  /** A `performance.now()` timestamp, or null for a change from before the page was opened. */
  readonly atMs: number | null;
  /** Null if there was no value. Long values are truncated. */
  readonly before: string | null;
  readonly after: string | null;
  /** The event with its whole values, or null if they are too long to keep. */
  readonly event: KeyEvent | null;
  /** The number of changes to this key in the feed. */
  readonly times: number;
}

/** The latest change per key, oldest first. */
const lastByKey = new Map<string, Change>();
const touched = new Map<string, number>();

/** Incremented for each batch of changes. */
const feedVersion = signal(0);

/** The first index after which changes may have been missed, or null if there is no gap. */
export const missedAfter = signal<number | null>(null);
/** The last index received, or null before the stream starts. */
let lastIndex: number | null = null;

/** Returns the text for an empty feed. It claims that nothing changed only if the stream had no gap. */
export function emptyFeedText(): string {
  if (streamState.value !== "live" && streamState.value !== "connecting")
    return "Live updates are unavailable.";
  return missedAfter.value === null
    ? "No changes since this page was opened."
    : "No changes since reconnecting. Earlier changes may have been missed.";
}

/** Returns the changes at or under a directory, newest first. */
export function changesBelow(directory: string, limit: number): readonly Change[] {
  void feedVersion.value;
  const below = [...lastByKey.values()].filter(({ key }) => isAtOrBelow(key, directory));
  return below.toReversed().slice(0, limit);
}

/** Returns the latest change to a key, if the feed has it. */
export function lastChange(key: string): Change | undefined {
  void feedVersion.value;
  return lastByKey.get(key);
}

/** Returns the time of a recent change at or under `key`, or null. */
export function touchedAt(key: string): number | null {
  void feedVersion.value;
  const atMs = touched.get(key);
  return atMs !== undefined && performance.now() - atMs < TOUCHED_MS ? atMs : null;
}

/** Clears the feed, because the next user may have different permissions. */
export function clearFeed(): void {
  lastByKey.clear();
  touched.clear();
  missedAfter.value = null;
  feedVersion.value = feedVersion.peek() + 1;
}

/**
 * Forgets the stream position. New credentials start a new stream, whose start index does not imply a gap.
 */
export function leaveStream(): void {
  lastIndex = null;
}

export const feedListener: ChangeListener = {
  restart(index) {
    // Record the gap even if the feed is empty, since hours may have passed. Keep the earliest gap, so that
    // briefly switching tabs does not advance it.
    if (lastIndex !== null && index !== lastIndex) missedAfter.value ??= lastIndex;
    lastIndex = index;
    feedVersion.value++;
  },
  changed(events) {
    const atMs = performance.now();
    for (const event of joinMoves(events)) add(event, atMs);
    for (const key of lastByKey.keys()) {
      if (lastByKey.size <= KEY_LIMIT) break;
      lastByKey.delete(key);
    }
    for (const [key, at] of touched) {
      if (atMs - at > TOUCHED_MS) touched.delete(key);
    }
    feedVersion.value++;
  },
};

function add(event: JoinedEvent, atMs: number): void {
  const change = changeOf(event, atMs);
  lastIndex = Math.max(lastIndex ?? 0, change.index);
  for (let above = change.key; above !== ""; above = parentOf(above)) touched.set(above, atMs);
  const times = 1 + (lastByKey.get(change.key)?.times ?? 0);
  lastByKey.delete(change.key);
  lastByKey.set(change.key, { ...change, times });
}

/** Converts an event to a change, with truncated values. */
export function changeOf(event: JoinedEvent, atMs: number | null): Change {
  const { node, prevNode } = event;
  return {
    key: node.key ?? "",
    index: node.modifiedIndex,
    kind: kindOf(event),
    isDirectory: (node.dir ?? prevNode?.dir) === true,
    atMs,
    before: cut(event.isMove ? node : prevNode),
    after: isRemoval(event) ? null : cut(node),
    event: isLong(node) || isLong(prevNode) ? null : event,
    times: 1,
  };
}

function kindOf(event: JoinedEvent): Change["kind"] {
  if (event.isMove) return "moved";
  if (event.action === "expire") return "expired";
  if (isRemoval(event)) return "deleted";
  return event.prevNode === undefined ? "created" : "changed";
}

function isLong(node: EventNode | undefined): boolean {
  return ((node?.value ?? node?.valueBase64)?.length ?? 0) > SHOWN_UNITS;
}

/** Truncates and copies. A plain slice would retain the whole string, and the page may stay open for days. */
function cut(node: EventNode | undefined): string | null {
  const value = node?.valueBase64 === undefined ? node?.value : "(binary)";
  if (value === undefined || value.length <= SHOWN_UNITS) return value ?? null;
  const copy: string = JSON.parse(JSON.stringify(value.slice(0, SHOWN_UNITS)));
  return `${copy}…`;
}
