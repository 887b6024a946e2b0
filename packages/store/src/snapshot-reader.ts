// Parses snapshots written by etcd 2.0 to 3.4 or by this package. The whole snapshot is validated before the
// store uses any of it.

import { asExtern } from "./binary-extern.ts";
import type { StoredValue } from "./binary-value.ts";
import type { StoreDataError } from "./errors.ts";
import { isAction, StoreEvent } from "./event.ts";
import type { HistoryState } from "./event-history.ts";
import type { Revisions } from "./key-space/revisions.ts";
import type { ChangeLog } from "./history/change-log.ts";
import { LogReader } from "./history/log-reader.ts";
import type { LoadedLog, SavedLog } from "./history/log-snapshots.ts";
import { readTombstones, RemovedDirectory } from "./history/saved-log-json.ts";
import { JsonReader } from "./json-reader.ts";
import type { NodeExtern } from "./node-extern.ts";
import { ValueInterner } from "./value-interner.ts";
import { readSessionRow, SessionsBuilder } from "./sessions/session-json.ts";
import { NO_SESSIONS, type SavedSessions } from "./sessions/session-table.ts";
import { newStats, STAT_NAMES, type StoreStats } from "./stats.ts";
import type { UnixNanos } from "./timestamp.ts";
import { readRevisions, readTime, TreeReader } from "./tree-reader.ts";
import type { Tree } from "./tree.ts";
import { readLease } from "./txn/lease-json.ts";
import type { Lease } from "./txn/lease-table.ts";

/** The parsed content of a snapshot. */
export interface SnapshotState {
  readonly tree: Tree;
  readonly history: HistoryState;
  readonly log: SavedLog;
  readonly sessions: SavedSessions;
  readonly stats: StoreStats;
  readonly index: number;
  readonly version: number;
  readonly featureLevel: number;
}

/** The number of events parsed per slice. */
const SLICE_EVENTS = 32;

/** The bytes of a change log parsed per slice: up to 1,000 events. */
const SLICE_LOG_BYTES = 48 * 1024;

/** The number of leases, session rows or removed nodes parsed per slice. */
const SLICE_ITEMS = 1_024;

/**
 * @param target The log whose limits apply to that of the snapshot.
 * @throws {StoreDataError} If `data` is not a valid snapshot.
 */
export function readSnapshot(data: Uint8Array, target: ChangeLog): SnapshotState {
  const reading = slicesOf(new JsonReader(data), target);
  for (;;) {
    const step = reading.next();
    if (step.done === true) return step.value;
  }
}

/**
 * Like `readSnapshot`, but calls `pause` every few milliseconds. Input may arrive in chunks, which are
 * discarded once parsed.
 */
export async function readSnapshotInSlices(
  data: Uint8Array | AsyncIterable<Uint8Array>,
  target: ChangeLog,
  pause: () => Promise<void>,
): Promise<SnapshotState> {
  const isWhole = data instanceof Uint8Array;
  const reader = new JsonReader(isWhole ? data : null);
  const chunks = isWhole ? null : data[Symbol.asyncIterator]();
  const reading = slicesOf(reader, target);
  try {
    for (;;) {
      const step = reading.next();
      if (step.done === true) return step.value;
      if (step.value === "more" && chunks !== null) await addMore(reader, chunks);
      else await pause();
    }
  } finally {
    await chunks?.return?.();
  }
}

/** At least doubles the unread input, so that a long value is not reparsed for every chunk. */
async function addMore(reader: JsonReader, chunks: AsyncIterator<Uint8Array>): Promise<void> {
  const wantedBytes = 2 * reader.unreadBytes;
  do {
    const { done, value } = await chunks.next();
    if (done === true) return reader.close();
    reader.add(value);
  } while (reader.unreadBytes < wantedBytes);
}

/** Yields "slice" at the end of a slice, and "more" if it needs more input. */
type Slices<Result> = Generator<"slice" | "more", Result, void>;

function* slicesOf(reader: JsonReader, target: ChangeLog): Slices<SnapshotState> {
  const found: Partial<SnapshotStateFields> = {};
  const leases: Lease[] = [];
  let leaseClockMs = 0;
  let tombstones: SavedLog["tombstones"] = null;
  const directories = new Map<number, RemovedDirectory>();
  let loaded = undefined as LoadedLog | undefined;
  yield* object(reader, function* (name) {
    if (name === "Root") found.tree = yield* readTree(reader);
    else if (name === "Leases") yield* readLeases(reader, leases);
    else if (name === "Sessions") found.sessions = yield* readSessions(reader);
    else if (name === "LeaseClock") leaseClockMs = yield* whole(reader, () => reader.integer());
    else if (name === "Tombstones") tombstones = yield* whole(reader, () => readTombstones(reader));
    else if (name === "RemovedDirectories") yield* readDirectories(reader, directories);
    else if (name === "ChangeLog")
      loaded = yield* readLog(reader, required(reader, found.tree, "Root"), target);
    else if (name === "WatcherHub")
      found.history = yield* readHub(reader, new ValueInterner(found.tree ?? null));
    else yield* whole(reader, () => readMember(reader, name, found));
  });
  yield* whole(reader, () => reader.end());
  const tree = required(reader, found.tree, "Root");
  const history = loaded?.history.state() ?? required(reader, found.history, "WatcherHub");
  const index = required(reader, found.index, "CurrentIndex");
  // The history may end before the store index (see `isConsistent`), but not after it.
  if ((history.size > 0 || loaded !== undefined) && history.lastIndex > index) {
    throw shapeError(reader, "an event history that goes beyond the store index");
  }
  tree.leases.clockMs = leaseClockMs;
  for (const [at, lease] of leases.entries()) {
    tree.leases.put(lease);
    if ((at + 1) % SLICE_ITEMS === 0) yield "slice";
  }
  if (!tree.leases.isConsistent()) throw shapeError(reader, "a node with an invalid lease");
  const { stats = newStats(), version = 0, featureLevel = 0, sessions = NO_SESSIONS } = found;
  return {
    tree,
    history,
    log: { tombstones, directories, loaded },
    sessions,
    stats,
    index,
    version,
    featureLevel,
  };
}

type SnapshotStateFields = { -readonly [K in keyof SnapshotState]: SnapshotState[K] };

/** Runs `read`, retrying with more input until it has all the bytes it needs. */
function* whole<Result>(reader: JsonReader, read: () => Result): Slices<Result> {
  for (;;) {
    reader.beginStep();
    try {
      const result = read();
      reader.confirm();
      return result;
    } catch (error) {
      if (!reader.rewind()) throw error;
    }
    yield "more";
  }
}

/** An incremental version of `JsonReader.object`. */
function* object(reader: JsonReader, readNamed: (name: string) => Slices<void>): Slices<void> {
  yield* whole(reader, () => reader.enterObject());
  for (;;) {
    const name = yield* whole(reader, () => reader.nextMember());
    if (name === null) return;
    yield* readNamed(name);
  }
}

function* readTree(reader: JsonReader): Slices<Tree> {
  const nodes = new TreeReader(reader);
  while (!nodes.isDone) {
    let isShort = false;
    try {
      nodes.readSlice();
    } catch (error) {
      isShort = reader.rewind();
      if (!isShort) throw error;
    }
    yield isShort ? "more" : "slice";
  }
  return nodes.tree;
}

function* readLeases(reader: JsonReader, leases: Lease[]): Slices<void> {
  yield* whole(reader, () => reader.enterArray());
  while (yield* whole(reader, () => reader.nextItem())) {
    leases.push(yield* whole(reader, () => readLease(reader)));
    if (leases.length % SLICE_ITEMS === 0) yield "slice";
  }
}

function* readSessions(reader: JsonReader): Slices<SavedSessions> {
  const builder = new SessionsBuilder(reader);
  yield* whole(reader, () => reader.enterArray());
  for (let count = 1; yield* whole(reader, () => reader.nextItem()); count++) {
    builder.add(yield* whole(reader, () => readSessionRow(reader)));
    if (count % SLICE_ITEMS === 0) yield "slice";
  }
  if (builder.table === null) throw shapeError(reader, "sessions without their table");
  return builder.table;
}

function* readLog(reader: JsonReader, tree: Tree, target: ChangeLog): Slices<LoadedLog> {
  const rows = new LogReader(reader, tree, target);
  const parseNext = (): (() => void) | null => (reader.nextItem() ? rows.parseRow() : null);
  yield* whole(reader, () => reader.enterArray());
  for (let sliceStart = reader.position; ;) {
    const apply = yield* whole(reader, parseNext);
    if (apply === null) return rows.finish();
    apply();
    if (reader.position - sliceStart < SLICE_LOG_BYTES) continue;
    sliceStart = reader.position;
    yield "slice";
  }
}

function readDirectories(reader: JsonReader, directories: Map<number, RemovedDirectory>): Slices<void> {
  let count = 0;
  return object(reader, function* (index) {
    yield* whole(reader, () => reader.enterArray());
    let removed: RemovedDirectory | undefined;
    while (yield* whole(reader, () => reader.nextItem())) {
      const node = yield* whole(reader, () => readExtern(reader, null));
      if (removed === undefined) directories.set(Number(index), (removed = new RemovedDirectory(node)));
      else if (!removed.add(node)) throw shapeError(reader, "a node that does not fit its removed directory");
      if (++count % SLICE_ITEMS === 0) yield "slice";
    }
  });
}

function readMember(reader: JsonReader, name: string, found: Partial<SnapshotStateFields>): void {
  if (name === "CurrentIndex") found.index = reader.integer();
  else if (name === "Stats") found.stats = readStats(reader);
  else if (name === "CurrentVersion") Object.assign(found, readVersion(reader));
  else reader.skip();
}

/** Reads etcd's number, or `"kvN"` for feature level N. `"kvN-raw"` announces raw values. */
function readVersion(reader: JsonReader): Pick<SnapshotState, "version" | "featureLevel"> {
  if (!reader.isAtString()) return { version: reader.integer(), featureLevel: 0 };
  const [, level, raw] = /^kv([1-9]\d{0,8})(-raw)?$/.exec(reader.string()) ?? [];
  if (level === undefined) throw shapeError(reader, "expected a snapshot version");
  reader.hasRawValues = raw !== undefined;
  return { version: 2, featureLevel: Number(level) };
}

function required<T>(reader: JsonReader, value: T | undefined, name: string): T {
  if (value === undefined) throw shapeError(reader, `expected a member ${name}`);
  return value;
}

function shapeError(reader: JsonReader, message: string): StoreDataError {
  return reader.error("E_SHAPE", message);
}

function* readHub(reader: JsonReader, values: ValueInterner): Slices<HistoryState> {
  const found: { history?: HistoryState } = {};
  yield* object(reader, function* (name) {
    if (name === "EventHistory") found.history = yield* readHistory(reader, values);
    else yield* whole(reader, () => reader.skip());
  });
  return required(reader, found.history, "EventHistory");
}

function* readHistory(reader: JsonReader, values: ValueInterner): Slices<HistoryState> {
  const events: (StoreEvent | null)[] = [];
  const numbers = { Size: 0, Front: 0, Back: 0, StartIndex: 0, LastIndex: 0 };
  const readNumber = (name: string): void => {
    if (isMember(numbers, name)) numbers[name] = reader.integer();
    else reader.skip();
  };
  yield* object(reader, function* (name) {
    if (name !== "Queue") return yield* whole(reader, () => readNumber(name));
    return yield* object(reader, function* (field) {
      if (field !== "Events") return yield* whole(reader, () => readNumber(field));
      return yield* readEvents(reader, values, events);
    });
  });
  const { Size: size, Front: front, Back: back, StartIndex: startIndex, LastIndex: lastIndex } = numbers;
  const history = { events, size, front, back, startIndex, lastIndex };
  if (!isConsistent(history)) throw shapeError(reader, "an event history out of order");
  return history;
}

/** Reads events one at a time, because each can hold two long values. */
function* readEvents(reader: JsonReader, values: ValueInterner, events: (StoreEvent | null)[]): Slices<void> {
  yield* whole(reader, () => reader.enterArray());
  while (yield* whole(reader, () => reader.nextItem())) {
    events.push(yield* whole(reader, () => (reader.acceptNull() ? null : readEvent(reader, values))));
    if (events.length % SLICE_EVENTS === 0) yield "slice";
  }
}

/**
 * Checks that the ring is well-formed and that its indexes never decrease. After `follow`, several events may
 * share an index, even with an evicted event. Gaps are allowed because etcd 2.3.0 to 2.3.5 did not record TTL
 * refreshes, which watchers never see anyway.
 */
function isConsistent(history: HistoryState): boolean {
  const { events, size, front, back, startIndex, lastIndex } = history;
  const capacity = events.length;
  if (capacity === 0 || size < 0 || size > capacity || front < 0 || front >= capacity) return false;
  if (back !== (front + size) % capacity) return false;
  let before = 1;
  for (let i = 0; i < size; i++) {
    const index = events[(front + i) % capacity]?.node.modifiedIndex ?? 0;
    if (index < before || index < startIndex - 1) return false;
    before = index;
  }
  return size === 0 || before === lastIndex;
}

function readEvent(reader: JsonReader, values: ValueInterner): StoreEvent {
  const found: { action?: string; node?: NodeExtern; prevNode?: NodeExtern | null; refresh?: boolean } = {};
  const group = { from: 0, through: 0 };
  reader.object((name) => {
    if (name === "action") found.action = reader.string();
    else if (name === "node") found.node = readExtern(reader, values);
    else if (name === "prevNode") found.prevNode = reader.acceptNull() ? null : readExtern(reader, values);
    else if (name === "refresh") found.refresh = reader.boolean();
    else if (name === "groupFrom") group.from = reader.integer();
    else if (name === "groupThrough") group.through = reader.integer();
    else reader.skip();
  });
  const action = required(reader, found.action, "action");
  if (!isAction(action)) throw shapeError(reader, "an event without a known action");
  const node = required(reader, found.node, "node");
  const refresh = found.refresh ?? false;
  const isGrouped = group.from !== 0 || group.through !== 0;
  if (isGrouped && (group.from > node.modifiedIndex || group.through < node.modifiedIndex))
    throw shapeError(reader, "an event outside its group");
  const options = { refresh, group: isGrouped ? group : null };
  return new StoreEvent(action, node, found.prevNode ?? null, node.modifiedIndex, options);
}

function readExtern(reader: JsonReader, values: ValueInterner | null): NodeExtern {
  const node = {
    key: "",
    value: null as StoredValue | null,
    dir: false,
    expiration: null as UnixNanos | null,
    ttl: 0,
    nodes: null,
    modifiedIndex: 0,
    createdIndex: 0,
  };
  let lease = null as string | null;
  let revisions = null as Revisions | null;
  reader.object((name) => {
    if (name === "key") node.key = reader.string();
    else if (name === "value") node.value = reader.acceptNull() ? null : reader.value();
    else if (name === "dir") node.dir = reader.boolean();
    else if (name === "expiration") node.expiration = readTime(reader, reader.string());
    else if (name === "ttl") node.ttl = reader.integer();
    else if (name === "revisions") revisions = readRevisions(reader);
    else if (name === "lease") lease = reader.string();
    else if (name === "modifiedIndex") node.modifiedIndex = reader.integer();
    else if (name === "createdIndex") node.createdIndex = reader.integer();
    else reader.skip();
  });
  if (node.value !== null && values !== null)
    node.value = values.intern(node.key, node.modifiedIndex, node.value);
  const extern = revisions === null ? node : { ...node, ...revisions };
  return asExtern(lease === null ? extern : { ...extern, lease });
}

function readStats(reader: JsonReader): StoreStats {
  const stats = newStats();
  reader.object((name) => {
    const counter = STAT_NAMES.find((known) => known === name);
    if (counter === undefined) reader.skip();
    else stats[counter] = reader.count();
  });
  return stats;
}

function isMember<T extends object>(record: T, name: string): name is Extract<keyof T, string> {
  return Object.hasOwn(record, name);
}
