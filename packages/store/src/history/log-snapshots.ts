// Saves a change log for a snapshot, and rebuilds it from one. A member's snapshot has the whole log from feature level 3
// on, and only the `SavedLog` below it.

import { EventHistory } from "../event-history.ts";
import type { StoreNode } from "../node.ts";
import { ChangeIndex } from "./change-index.ts";
import { FrozenLog, type LogStart, type SavedEvent } from "./frozen-log.ts";
import { PackedEvents } from "./packed-events.ts";
import { Payloads } from "./payloads.ts";
import { RetainedEvents } from "./retained-events.ts";
import { Timestamps } from "./timestamps.ts";
import { Tombstones, type TombstoneSummary } from "./tombstones.ts";

/** What a snapshot has of a log besides the v2 history. It is outside the state hash, and may differ between members. */
export interface SavedLog {
  /** Those before the v2 history, or null if they are unknown. */
  readonly tombstones: TombstoneSummary | null;
  /** The directories that events of the v2 history have removed, by index. */
  readonly directories: ReadonlyMap<number, { readonly path: string; readonly directory: StoreNode }>;
  /** From feature level 3 on, the whole log that a snapshot had. The other fields are then empty. */
  readonly loaded?: RetainedEvents | undefined;
}

/** Returns what `restoreLog` needs besides `history`, which is the v2 history or its end. Later writes do not change it. */
export function saveLog(log: RetainedEvents, history: EventHistory): SavedLog {
  return {
    tombstones: log.tombstones.summaryBefore(startOf(history)),
    directories: directoriesIn(log, history),
  };
}

/** Returns a view of the whole log. Before the v2 history's part `newest`, it omits the large values of that history. */
export function freezeLog(log: RetainedEvents, newest: EventHistory): FrozenLog {
  const older = log.older;
  const recent = Array.from(log.recent.from(0), (event): SavedEvent => {
    const content = log.contentOf(event);
    const isLost = event.etcdIndex < newest.startIndex && log.isLarge(event);
    return { event, removed: content?.kind === "directory" ? content.directory : null, isLost };
  });
  const start = {
    firstIndex: Math.min(
      log.startIndex,
      log.recent.startIndex,
      older.length > 0 ? older.indexAt(0) : Infinity,
    ),
    startIndex: log.startIndex,
    untimedThrough: log.untimedThrough,
    tombstones: log.tombstones.summaryBefore(log.startIndex),
  };
  const close = (): void => void log.views.delete(view);
  const view = new FrozenLog({ start, timestamps: log.timestamps.copy(), close }, older, recent);
  log.views.add(view);
  return view;
}

/** The limit of the v2 history's part whose values `freezeLog` should keep, given the least that a snapshot has. */
export function savedBytes(log: RetainedEvents, minBytes: number): number {
  return log.isDurable ? Math.max(minBytes, log.limitBytes, log.level3LimitBytes) : minBytes;
}

/** Returns a log with the same limits, into which `loadEvent` adds the events of a snapshot. */
export function emptyCopy(
  log: RetainedEvents,
  { firstIndex, startIndex, untimedThrough, tombstones }: LogStart,
): RetainedEvents {
  const copy = new RetainedEvents(firstIndex === 0 ? new EventHistory() : EventHistory.after(firstIndex - 1));
  restoreLog(copy, copy.recent, false, undefined);
  copy.recent.limit(log.recent.limitBytes);
  copy.limitBytes = log.limitBytes;
  copy.level3LimitBytes = log.level3LimitBytes;
  copy.favorsSmallEvents = log.favorsSmallEvents;
  copy.isDurable = copy.countsOneValue = true;
  copy.startIndex = startIndex;
  copy.untimedThrough = untimedThrough;
  copy.tombstones = new Tombstones(tombstones, copy.tombstoneLimitBytes);
  return copy;
}

/** Appends an event of a snapshot. */
export function loadEvent(log: RetainedEvents, { event, removed, isLost }: SavedEvent): void {
  log.recent.add(event);
  if (event.etcdIndex >= log.startIndex) log.tombstones.add(event, removed);
  if (isLost) log.loseNewest(event);
  else log.addPayload(event, removed);
  log.trim();
}

/** Switches to the history of a snapshot. If the snapshot continues the log, the events before it are kept. */
export function restoreLog(
  log: RetainedEvents,
  recent: EventHistory,
  isContinuation: boolean,
  saved: SavedLog | undefined,
): void {
  const previous = log.recent;
  const loaded = saved?.loaded;
  log.index = new ChangeIndex(log);
  log.recent = recent;
  recent.onEvict = log.addOlder;
  if (loaded === undefined) extend(log, previous, isContinuation, saved);
  else if (isContinuation && log.startIndex < loaded.startIndex) {
    extend(log, previous, true, { tombstones: null, directories: directoriesIn(loaded, recent) });
    takeTimestamps(log, loaded, Math.max(loaded.untimedThrough, loaded.startIndex - 1));
  } else takeOver(log, loaded);
}

function takeOver(log: RetainedEvents, loaded: RetainedEvents): void {
  log.older = loaded.older;
  log.payloads = loaded.payloads;
  log.recentPayloads = loaded.recentPayloads;
  log.directoryBytes = loaded.directoryBytes;
  log.recentDirectoryBytes = loaded.recentDirectoryBytes;
  log.startIndex = loaded.startIndex;
  log.droppedThrough = loaded.droppedThrough;
  log.tombstones = loaded.tombstones;
  takeTimestamps(log, loaded, loaded.untimedThrough);
}

function takeTimestamps(log: RetainedEvents, loaded: RetainedEvents, untimedThrough: number): void {
  log.timestamps = loaded.timestamps;
  log.timestamps.evictBefore(loaded.startIndex - 1);
  log.untimedThrough = untimedThrough;
}

/** Builds the log from the new v2 history, and from the `previous` one and the older events if it continues them. */
function extend(
  log: RetainedEvents,
  previous: EventHistory,
  isContinuation: boolean,
  saved: SavedLog | undefined,
): void {
  const recent = log.recent;
  const [oldest] = recent.from(0);
  // The snapshot skips SYNC entries, so its changes would get the time of a much later one.
  log.timestamps = new Timestamps();
  log.untimedThrough = recent.lastIndex;
  if (isContinuation) {
    const boundary = oldest?.etcdIndex ?? Number.POSITIVE_INFINITY;
    previous.evictBefore(boundary);
    for (const payload of log.recentPayloads.values()) log.drop(payload);
    // The snapshot's history may reach further back than the one that it replaces.
    const older = log.older;
    for (; older.length > 0 && older.indexAt(older.length - 1) >= boundary; older.pop()) {
      for (const view of log.views) view.retainThrough(Number.POSITIVE_INFINITY);
      log.drop(older.payloadAt(older.length - 1));
    }
  } else {
    log.older = new PackedEvents();
    log.payloads = new Payloads();
    log.directoryBytes = log.droppedThrough = 0;
    log.startIndex = startOf(recent);
    log.tombstones = new Tombstones(saved?.tombstones ?? { unknownThrough: log.startIndex - 1, ranges: [] });
  }
  log.recentPayloads.clear();
  log.recentDirectoryBytes = 0;
  const newFrom = isContinuation ? previous.lastIndex + 1 : log.startIndex;
  for (const event of recent.from(0)) {
    const removed = event.isDirectoryRemoval()
      ? (saved?.directories.get(event.etcdIndex)?.directory ?? null)
      : null;
    if (event.etcdIndex >= newFrom) log.tombstones.add(event, removed);
    log.addPayload(event, removed);
  }
}

function directoriesIn(log: RetainedEvents, history: EventHistory): SavedLog["directories"] {
  const directories = [...log.recentPayloads].flatMap(([{ etcdIndex, node }, { content }]) =>
    content?.kind === "directory" && etcdIndex >= history.startIndex
      ? [[etcdIndex, { path: node.key, directory: content.directory }] as const]
      : [],
  );
  return new Map(directories);
}

/** Returns the index from which a history has every event and only whole groups. */
function startOf(history: EventHistory): number {
  const [oldest] = history.from(0);
  const isPartial = oldest !== undefined && oldest.groupFrom < oldest.etcdIndex;
  return Math.max(1, history.startIndex, isPartial ? oldest.groupThrough + 1 : 0);
}
