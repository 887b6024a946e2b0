// Reads history from a backup, or by replaying a member's WAL. It reports the events of the replay, because the
// WAL also holds requests that were rejected.
//
// The leader logs its clock in a SYNC entry twice a second. The time of a change is that of the next SYNC.

import type { Entry } from "@kv/raft";
import type { StoredState } from "@kv/server/stored";
import { concerns, isMarkKey, recordsOf, timeOf } from "@kv/server/internal/history";
import type { HistoryRecord } from "@kv/server/internal/history";
import type { Store } from "@kv/store";
import { homeOf } from "@kv/store/internal";
import type { LogScan } from "@kv/wal";
import { parentOf } from "../../tree/key-path.ts";
import { failure } from "../../errors/kvctl-error.ts";
import type { Timestamp } from "./clock.ts";
import { formatTime } from "../moment.ts";
import type { Moment } from "../moment.ts";
import { checkNotInside, OutOfReach } from "../past.ts";
import type { HistoryVisitor, PastState, Revision, Subtree, Version } from "../past.ts";
import { RevisionBuilder } from "./revisions.ts";
import { baseBefore, readCommitted } from "./timeline.ts";
import type { Backup, Base, Timeline } from "./timeline.ts";
import { searchWal } from "./wal-times.ts";

/** The store path that holds client keys. */
const NAMESPACE = "/1";

const OLDER_SOURCE = "add --backup with a backup from before that moment, or try another member";
const OTHER_SOURCE = "try another member's --data-dir, or --backup alone, without --at or --to";

/** Visits the revisions among the last 1,000 events, which a backup includes. */
export async function historyFromBackup(
  backup: Backup,
  subtree: Subtree,
  visitor: HistoryVisitor,
): Promise<void> {
  const { store } = await backup.load();
  const index = store.changes.startIndex - 1;
  const builder = new RevisionBuilder(visitor, NAMESPACE);
  builder.add({ type: "start", index });
  for (const record of recordsAfter(store, index, subtree)) builder.add(record);
  builder.end();
}

/** @throws {KvctlError} if `moment` is not that of the backup */
export async function stateFromBackup(
  backup: Backup,
  subtree: Subtree,
  moment: Moment | null,
): Promise<PastState> {
  const { index, time, clusterId } = backup.header;
  if (moment !== null && ("index" in moment ? moment.index !== index : moment.unixMs !== Date.parse(time)))
    throw failure(
      `the backup holds only the state at index ${index} (${time}); omit --at or --to to use that state. ` +
        "Other moments need a --data-dir whose WAL continues this backup",
    );
  return pastStateOf(await backup.load(), subtree, clusterId || null); // a snapshot of etcd has no ID
}

/**
 * Visits the revisions after the first base. Returns whether they have a gap. `endMs` is the time of the changes
 * after the last SYNC, if the files are known to be current.
 *
 * @throws {OutOfReach} after the last readable revision, if the WAL is corrupt
 */
export async function historyFromWal(
  timeline: Timeline,
  subtree: Subtree,
  visitor: HistoryVisitor,
  endMs: number | null = null,
): Promise<boolean> {
  const builder = new RevisionBuilder(visitor, NAMESPACE);
  let reached = -1;
  let startCount = 0;
  let error: Error | null = null;
  for (const base of timeline.bases) {
    if (base.position.index <= reached) continue;
    const state = await base.load();
    const start = (): void => {
      if (state.index !== base.position.index) return;
      builder.add({ type: "start", index: state.store.index });
      startCount++;
    };
    let isTimed = true;
    ({ error } = await replay(timeline, base, state, (entry) => {
      start();
      for (const record of applyEntry(state, entry, subtree)) {
        builder.add(record);
        isTimed = false;
      }
      const unixMs = isTimed ? null : timeOf(entry);
      if (unixMs !== null) builder.add({ type: "time", index: state.store.index, unixMs });
      isTimed ||= unixMs !== null;
      return true;
    }));
    if (error === null) start();
    reached = state.index;
  }
  builder.end(error === null ? endMs : null);
  if (error !== null)
    throw new OutOfReach(`the history is incomplete: ${error.message}`, OTHER_SOURCE, error);
  return startCount > 1;
}

/** @throws {KvctlError} if the files do not determine the state */
export async function stateFromWal(timeline: Timeline, subtree: Subtree, moment: Moment): Promise<PastState> {
  if ("unixMs" in moment)
    return stateAfterEntry(timeline, subtree, await entryAt(timeline, subtree, moment.unixMs));
  const { index } = moment;
  const { found, nextStart } = await baseBefore(timeline.bases, index);
  if (found !== null) {
    const { base, state } = found;
    const { store } = state;
    const { error, metadata } = await replay(timeline, base, state, (entry) => {
      if (store.index >= index) return false;
      for (const revision of applyChanges(state, entry, subtree)) checkNotInside(revision, index);
      return true;
    });
    if (store.index === index) return pastStateOf(state, subtree, metadata?.clusterId ?? null);
    // The index is within an entry, before its first change to a permanent key of the subtree.
    if (store.index > index) return { ...(await stateAfterEntry(timeline, subtree, state.index - 1)), index };
    if (error?.code !== "E_NO_SEGMENT") throw walEnds(`index ${store.index}`, error);
  }
  const next = nextStart === null ? "" : `, and its next snapshot is at index ${nextStart}`;
  throw new OutOfReach(`the member no longer has the state at index ${index}${next}`, OLDER_SOURCE);
}

/** Returns the raft index of an entry after which the subtree was as it was at `unixMs`. */
async function entryAt(timeline: Timeline, subtree: Subtree, unixMs: number): Promise<number> {
  const { search, gaps, error } = await searchWal(timeline, unixMs);
  const { from, to, first, last } = search;
  if (first === null || last === null) {
    if (error !== null) throw walEnds("its first entry", error);
    throw failure("the WAL has no timestamps; choose an index from history");
  }
  const noStateUntil = (end: Timestamp): Error =>
    new OutOfReach(
      `the member has no state between ${formatTime(unixMs)} and ${formatTime(end.unixMs)}`,
      OLDER_SOURCE,
    );
  if (from === null && to?.position === first.position)
    throw new OutOfReach(`the member's history starts only at ${formatTime(first.unixMs)}`, OLDER_SOURCE);
  if (from?.position === last.position && to === null) throw walEnds(formatTime(last.unixMs), error);
  if (from === null || to === null)
    throw failure("the leader's clock stepped back across that time; choose an index from history");
  if (search.isExact) return from.position;
  if (gaps.some((gap) => gap >= from.position && gap < to.position)) throw noStateUntil(to);
  await checkUnchanged(timeline, subtree, from.position, to.position);
  return from.position;
}

/** @throws {KvctlError} if the subtree changed between the SYNCs at two raft indexes */
async function checkUnchanged(timeline: Timeline, subtree: Subtree, from: number, to: number): Promise<void> {
  const base = timeline.bases.findLast(({ position }) => position.index <= from)!;
  const state = await base.load();
  let first: Pick<Revision, "index"> | undefined;
  const { error } = await replay(timeline, base, state, (entry) => {
    if (entry.index <= from) state.apply(entry);
    else if (entry.index <= to) first ??= applyChanges(state, entry, subtree)[0];
    return first === undefined && entry.index < to;
  });
  if (first !== undefined)
    throw failure(
      `the WAL does not show whether the change at index ${first.index} preceded that time; choose an index from history`,
    );
  if (state.index < to) throw walEnds(`index ${state.store.index}`, error);
}

async function stateAfterEntry(timeline: Timeline, subtree: Subtree, raftIndex: number): Promise<PastState> {
  const base = timeline.bases.findLast(({ position }) => position.index <= raftIndex)!;
  const state = await base.load();
  const { error, metadata } = await replay(timeline, base, state, (entry) => {
    if (entry.index <= raftIndex) state.apply(entry);
    return entry.index < raftIndex;
  });
  if (state.index < raftIndex) throw walEnds(`index ${state.store.index}`, error);
  return pastStateOf(state, subtree, metadata?.clusterId ?? null);
}

/** Like `readCommitted`, for a `visit` that applies the entries to `state`. */
async function replay(
  timeline: Timeline,
  base: Base,
  state: StoredState,
  visit: (entry: Entry) => boolean,
): Promise<LogScan> {
  const log = await readCommitted(timeline, base, visit, state);
  if (state.revisedAt === null) return log;
  throw failure("the upgrade to etcd 3.5 changed the effect of earlier entries; use export --before");
}

function walEnds(where: string, error: Error | null): Error {
  if (error !== null)
    return new OutOfReach(`the WAL cannot be replayed after ${where}: ${error.message}`, OTHER_SOURCE, error);
  return new OutOfReach(
    `the committed WAL ends at ${where}`,
    "choose an earlier moment, or try another member",
  );
}

/** Applies an entry, and returns the records of what it did to the subtree. */
function applyEntry(state: StoredState, entry: Entry, subtree: Subtree): HistoryRecord[] {
  const { store } = state;
  const { index } = store;
  // One entry can delete more keys than the v2 history holds.
  store.changes.limit(Infinity);
  state.apply(entry);
  const records = store.index === index ? [] : [...recordsAfter(store, index, subtree)];
  store.changes.limit(0);
  return records;
}

/** Like `applyEntry`, but returns only the index range of the transaction of each change. */
function applyChanges(
  state: StoredState,
  entry: Entry,
  subtree: Subtree,
): Pick<Revision, "index" | "undoIndex">[] {
  return applyEntry(state, entry, subtree).flatMap((record) =>
    record.type === "change" ? { index: record.through, undoIndex: record.index - 1 } : [],
  );
}

function* recordsAfter(
  { changes: log }: Store,
  index: number,
  { root }: Subtree,
): Generator<HistoryRecord, void, void> {
  const scope = { path: NAMESPACE + root, recursive: true, includesHidden: true };
  for (const event of log.from(index + 1)) if (concerns(event, scope)) yield* recordsOf(log, event, scope);
}

function pastStateOf({ store }: StoredState, { root }: Subtree, clusterId: string | null): PastState {
  let top = NAMESPACE + root;
  // The key of a `~value` file may not have moved there yet.
  for (let path = top; store.featureLevel >= 2 && path !== homeOf(path);) {
    path = parentOf(path);
    if (store.peekNode(path)?.children === null) top = path;
  }
  const nodes = new Map<string, Version>();
  for (const { path, value, expiration } of store.peekNode(top) === null ? [] : store.walk(top)) {
    const expires = expiration !== null || store.peekNode(path)?.lease !== undefined;
    const key = path.slice(top.length);
    if (value === null || !isMarkKey(key)) nodes.set(key, { value, expires });
  }
  return { index: store.index, clusterId, nodes, hasHidden: true };
}
