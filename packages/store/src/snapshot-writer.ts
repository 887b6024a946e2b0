// Encodes a copy-on-write view of the store (see cow-view.ts) in slices while writes continue.

import { assert } from "@kv/shared/assert";
import { RAW_VALUES_LEVEL, rawFormOf, RawValue, type StoredValue } from "./binary-value.ts";
import { childrenAt, type Children } from "./cow-children.ts";
import {
  createRevisionOf,
  hasDefaultRevisions,
  modRevisionOf,
  REVISIONS_LEVEL,
  versionOf,
  type Stamped,
} from "./key-space/revisions.ts";
import { eventToJsonParts, statsToJson, type JsonPart } from "./json.ts";
import { StoreEvent } from "./event.ts";
import type { HistoryState } from "./event-history.ts";
import { EvictedKeys } from "./evicted-keys.ts";
import type { FrozenLog } from "./history/frozen-log.ts";
import { LogWriter } from "./history/log-writer.ts";
import { ascii, JsonWriter } from "./json-writer.ts";
import type { StoreNode } from "./node.ts";
import { CowView } from "./cow-view.ts";
import { chunkEnd, quoteStored } from "./quote-json.ts";
import { sessionRows } from "./sessions/session-json.ts";
import type { SavedSessions } from "./sessions/session-table.ts";
import type { StoreStats } from "./stats.ts";
import { formatTimestamp, ZERO_TIME } from "./timestamp.ts";
import type { Tree } from "./tree.ts";
import { leaseToJson } from "./txn/lease-json.ts";
import type { Lease } from "./txn/lease-table.ts";

/** A slice ends at this size. A chunk can exceed it by at most one node or event. */
const SLICE_BYTES = 256 * 1024;
/** Extra buffer capacity for one typical node or event. */
const SPARE_BYTES = 16 * 1024;

/** The maximum number of nodes and events per slice. */
const SLICE_ITEMS = 4_096;
const SHORT_SLICE_ITEMS = 32;

/** Longer names, keys and values are quoted in pieces of this many UTF-16 units, because quoting can multiply their size by six. */
const VALUE_CHUNK_UNITS = 64 * 1024;

const SLASH = 0x2f;

const ROOT = ascii('"Root":{"Path":"/');
const ROOT_PREFIX = ascii("/");
const QUOTE = ascii('"');
const HASH = ascii("#");
const COLON = ascii(":");
const COMMA = ascii(",");
const PATH = ascii(':{"Path":"');
const CREATED_INDEX = ascii('","CreatedIndex":');
const MODIFIED_INDEX = ascii(',"ModifiedIndex":');
const EXPIRE_TIME = ascii(',"ExpireTime":"');
const VALUE = ascii('","Value":');
const NEVER_AND_VALUE = ascii(`,"ExpireTime":"${ZERO_TIME}","Value":`);
const REVISIONS = ascii(',"Revisions":[');
const END_OF_ARRAY = ascii("]");
const LEASE = ascii(',"Lease":');
const CHILDREN = ascii(',"Children":{');
const NO_CHILDREN = ascii(',"Children":null}');
const END_OF_DIRECTORY = ascii("}}");

/** The state that a snapshot contains in addition to the tree. */
export interface FrozenParts {
  readonly index: number;
  readonly version: number;
  /** Replaces `version` if it is above 0. */
  readonly featureLevel?: number;
  readonly history: HistoryState;
  /** Is written in place of `history`. @internal */
  readonly wholeLog?: FrozenLog;
  /** Absent below feature level 4. @internal */
  readonly sessions?: SavedSessions | undefined;
  /** @internal */
  readonly secretPath?: string | undefined;
  /** Whether only kv reads the snapshot, so that it need not be JSON. @internal */
  readonly allowsRawValues?: boolean;
  /** Returns the index from which the store's history is complete now. */
  readonly liveStartIndex?: () => number;
  readonly stats: StoreStats;
}

/** A directory on the path from the root to the current node. */
interface Frame {
  readonly children: Children;
  /** The directory's escaped path, with a trailing slash. */
  readonly prefix: Uint8Array;
  isEmpty: boolean;
}

/**
 * A point-in-time view of the store. Encode it once or close it, because it accumulates overwritten data
 * until then.
 *
 * The encoding is etcd's snapshot JSON. Children are sorted by their bytes, so equal states produce equal
 * output.
 */
export class FrozenStore {
  /** The store index at which the view was taken. */
  readonly index: number;
  /**
   * Makes the following slices short enough to take a fraction of a millisecond, even before V8 has optimized the code.
   *
   * @internal
   */
  hasShortSlices: boolean = false;
  readonly #tree: Tree;
  readonly #root: StoreNode;
  readonly #secret: StoreNode | null;
  readonly #view: CowView;
  readonly #parts: FrozenParts;
  #evicted: EvictedKeys | null;
  readonly #leases: readonly Lease[];
  readonly #leaseClockMs: number;
  readonly #out = new JsonWriter(SLICE_BYTES + SPARE_BYTES);
  /**
   * Whether a `RawValue` is written as `#SIZE,UNITS:BYTES` instead of a string. Such a snapshot starts with its version, so
   * that a release that cannot read it stops there. `UNITS` is stored because counting it would take a fifth of a
   * restart.
   */
  readonly #isRaw: boolean;
  #reuseBuffer = false;
  #isStateOnly = false;
  #items = 0;
  #isEncoding = false;

  /**
   * Subscribes to changes in `tree`.
   *
   * @internal
   */
  constructor(tree: Tree, parts: FrozenParts) {
    this.index = parts.index;
    this.#tree = tree;
    this.#root = tree.root;
    this.#secret = parts.secretPath === undefined ? null : tree.look(parts.secretPath);
    this.#view = new CowView(tree, parts.index);
    this.#parts = parts;
    this.#isRaw = parts.allowsRawValues === true && (parts.featureLevel ?? 0) >= RAW_VALUES_LEVEL;
    this.#evicted = new EvictedKeys(parts.history);
    this.#leases = [...tree.leases.leases.values()];
    this.#leaseClockMs = tree.leases.clockMs;
  }

  /** Estimated memory of the overwritten and removed data that the view keeps alive, and of the keys of evicted events. */
  get retainedBytes(): number {
    const evictedBytes = this.#evicted?.bytesBefore(this.#parts.liveStartIndex?.() ?? 0) ?? 0;
    return this.#view.retainedBytes() + evictedBytes + (this.#parts.wholeLog?.retainedBytes ?? 0);
  }

  /**
   * Encodes the snapshot, awaiting `pause` every few milliseconds. A typical `pause` is `() => new
   * Promise((resolve) => setImmediate(resolve))`.
   *
   * Every chunk but the last is at least 256 KiB. With `reuseBuffer`, each chunk is overwritten when the next
   * is requested. Breaking out of the loop closes the view.
   */
  async *encode(options: {
    readonly pause: () => Promise<void>;
    readonly reuseBuffer?: boolean;
    /** Stops after the tree, the leases and the sessions, for hashing. The output is then not a valid snapshot. Default: false. */
    readonly stateOnly?: boolean;
  }): AsyncGenerator<Uint8Array, void, void> {
    this.#reuseBuffer = options.reuseBuffer === true;
    this.#isStateOnly = options.stateOnly === true;
    for (const chunk of this.slices()) {
      if (chunk !== null) yield chunk;
      await options.pause();
    }
  }

  /**
   * A synchronous version of `encode` that runs one slice per step. Yields null if the slice did not fill a
   * chunk, for example while sorting a large directory.
   */
  *slices(): Generator<Uint8Array | null, void, void> {
    assert(!this.#isEncoding, "a frozen store is encoded once");
    this.#isEncoding = true;
    try {
      const { index, stats, featureLevel = 0 } = this.#parts;
      this.#out.text(this.#isRaw ? `{"CurrentVersion":"kv${featureLevel}-raw",` : "{");
      yield* this.#encodeTree();
      yield* this.#encodeLeases();
      yield* this.#encodeSessions();
      if (this.#isStateOnly) {
        yield this.#out.take(this.#reuseBuffer);
        return;
      }
      yield* this.#parts.wholeLog ? this.#encodeLog(this.#parts.wholeLog) : this.#encodeHistory();
      const version = featureLevel > 0 ? `"kv${featureLevel}"` : this.#parts.version;
      this.#out.text(`,"CurrentIndex":${index},"Stats":${statsToJson(stats)}`);
      this.#out.text(this.#isRaw ? "}" : `,"CurrentVersion":${version}}`);
      yield this.#out.take(this.#reuseBuffer);
    } finally {
      this.close();
    }
  }

  /** Releases the view without encoding it. It is safe to call this twice. */
  close(): void {
    this.#view.close();
    this.#parts.wholeLog?.close();
    this.#evicted = null;
  }

  *#encodeTree(): Generator<Uint8Array | null, void, void> {
    const out = this.#out;
    out.raw(ROOT);
    out.string(this.#putFields(this.#root).value);
    out.raw(CHILDREN);
    const frames: Frame[] = [
      { children: yield* this.#childrenOf(this.#root), prefix: ROOT_PREFIX, isEmpty: true },
    ];
    for (let frame = frames.at(-1); frame !== undefined; frame = frames.at(-1)) {
      const node = frame.children.next();
      if (node === null) {
        out.raw(END_OF_DIRECTORY);
        frames.pop();
      } else if (node !== this.#secret) {
        if (!frame.isEmpty) out.raw(COMMA);
        frame.isEmpty = false;
        if (node.name.length <= VALUE_CHUNK_UNITS) out.string(node.name);
        else yield* this.#encodeLongValue(node.name);
        out.raw(PATH);
        const pathStart = out.length;
        out.raw(frame.prefix);
        out.escaped(node.name);
        const pathEnd = out.length;
        const prefix = node.children === null ? null : withSlash(out.written(pathStart, pathEnd));
        let fields = this.#putFields(node);
        const { stored, lease } = fields;
        // Equal trees produce equal output, whichever form they hold a value in.
        const value = this.#isRaw ? rawFormOf(stored) : stored;
        if (typeof value === "string" && value.length <= VALUE_CHUNK_UNITS) out.string(value);
        else {
          yield* this.#encodeLongValue(value);
          fields = this.#view.fieldsOf(node); // the earlier result may be the live node, which a write has changed since
        }
        if (fields.stamp !== null) this.#putRevisions(fields);
        if (lease !== undefined) {
          out.raw(LEASE);
          out.string(lease);
        }
        if (prefix === null) out.raw(NO_CHILDREN);
        else {
          out.raw(CHILDREN);
          frames.push({ children: yield* this.#childrenOf(node), prefix, isEmpty: true });
        }
      }
      if (this.#isSliceFull()) yield this.#endSlice();
    }
  }

  /** Writes nothing for a store that has never used leases, so that its snapshot equals etcd's. */
  *#encodeLeases(): Generator<Uint8Array | null, void, void> {
    if (this.#leaseClockMs === 0 && this.#leases.length === 0) return;
    this.#out.text(`,"LeaseClock":${this.#leaseClockMs},"Leases":[`);
    for (const [position, lease] of this.#leases.entries()) {
      if (position > 0) this.#out.raw(COMMA);
      this.#out.text(leaseToJson(lease));
      if (this.#isSliceFull()) yield this.#endSlice();
    }
    this.#out.text("]");
  }

  *#encodeSessions(): Generator<Uint8Array | null, void, void> {
    const { sessions } = this.#parts;
    if (sessions === undefined) return;
    let separator = ',"Sessions":[';
    for (const row of sessionRows(sessions)) {
      this.#out.text(separator + row);
      separator = ",";
      if (this.#isSliceFull()) yield this.#endSlice();
    }
    this.#out.text("]");
  }

  *#encodeHistory(): Generator<Uint8Array | null, void, void> {
    const { events, size, front, back, startIndex, lastIndex } = this.#parts.history;
    this.#out.text(',"WatcherHub":{"EventHistory":{"Queue":{"Events":[');
    for (let slot = 0; slot < events.length; slot++) {
      const event = events[slot] ?? null;
      if (slot > 0) this.#out.raw(COMMA);
      yield* this.#encodeItem(
        event === null
          ? ["null"]
          : eventToJsonParts(event.node.key === this.#parts.secretPath ? redacted(event) : event),
      );
    }
    this.#out.text(`],"Size":${size},"Front":${front},"Back":${back},"Capacity":${events.length}}`);
    this.#out.text(`,"StartIndex":${startIndex},"LastIndex":${lastIndex}}}`);
  }

  *#encodeLog(log: FrozenLog): Generator<Uint8Array | null, void, void> {
    const valueInTree = (path: string): StoredValue | undefined => {
      const node = this.#tree.look(path);
      return node !== null && this.#view.existed(node) ? this.#view.fieldsOf(node).stored : undefined;
    };
    for (const value of new LogWriter(this.#out, valueInTree).write(log)) {
      if (value !== null) yield* this.#encodeItem([{ value }]);
      else if (this.#isSliceFull()) yield this.#endSlice();
    }
  }

  *#encodeItem(parts: readonly JsonPart[]): Generator<Uint8Array | null, void, void> {
    for (const part of parts) {
      if (typeof part === "string") this.#out.text(part);
      else if (typeof part.value === "string" && part.value.length <= VALUE_CHUNK_UNITS)
        this.#out.string(part.value);
      else yield* this.#encodeLongValue(part.value);
    }
    if (this.#isSliceFull()) yield this.#endSlice();
  }

  *#encodeLongValue(value: StoredValue): Generator<Uint8Array | null, void, void> {
    if (this.#isRaw && value instanceof RawValue) {
      yield* this.#encodeRawValue(value);
      return;
    }
    const { content, isBytes } = typeof value === "string" ? { content: value, isBytes: false } : value;
    this.#out.raw(QUOTE);
    for (let start = 0; start < content.length;) {
      let end = chunkEnd(content, start, VALUE_CHUNK_UNITS);
      if (isBytes) end = this.#out.binary(content, start, end);
      else this.#out.text(quoteStored(content.slice(start, end)).slice(1, -1));
      if (this.#isSliceFull()) yield this.#endSlice();
      start = end;
    }
    this.#out.raw(QUOTE);
  }

  *#encodeRawValue({ content, length }: RawValue): Generator<Uint8Array | null, void, void> {
    this.#out.raw(HASH);
    this.#out.number(content.length);
    this.#out.raw(COMMA);
    this.#out.number(length);
    this.#out.raw(COLON);
    for (let start = 0; start < content.length; start += VALUE_CHUNK_UNITS) {
      this.#out.latin1(content.slice(start, start + VALUE_CHUNK_UNITS));
      if (this.#isSliceFull()) yield this.#endSlice();
    }
  }

  *#childrenOf(directory: StoreNode): Generator<Uint8Array | null, Children, void> {
    const gathering = childrenAt(this.#view, directory, true);
    for (;;) {
      const { done, value } = gathering.next();
      if (done === true) return value;
      yield this.#endSlice();
    }
  }

  /** Writes a node from the closing quote of its path up to its value, and returns its fields. */
  #putFields(node: StoreNode): ReturnType<CowView["fieldsOf"]> {
    const out = this.#out;
    const fields = this.#view.fieldsOf(node);
    const { createdIndex, modifiedIndex, expiration } = fields;
    out.raw(CREATED_INDEX);
    out.number(createdIndex);
    out.raw(MODIFIED_INDEX);
    out.number(modifiedIndex);
    if (expiration === null) out.raw(NEVER_AND_VALUE);
    else {
      out.raw(EXPIRE_TIME);
      out.text(formatTimestamp(expiration));
      out.raw(VALUE);
    }
    return fields;
  }

  /** A backup that is restored at a lower level loses its revisions. */
  #putRevisions(fields: Stamped): void {
    if ((this.#parts.featureLevel ?? 0) < REVISIONS_LEVEL || hasDefaultRevisions(fields)) return;
    const out = this.#out;
    out.raw(REVISIONS);
    out.number(createRevisionOf(fields));
    out.raw(COMMA);
    out.number(modRevisionOf(fields));
    out.raw(COMMA);
    out.number(versionOf(fields));
    out.raw(END_OF_ARRAY);
  }

  #isSliceFull(): boolean {
    this.#items++;
    const maxItems = this.hasShortSlices ? SHORT_SLICE_ITEMS : SLICE_ITEMS;
    return this.#items >= maxItems || this.#out.length >= SLICE_BYTES;
  }

  /** Ends a slice. Returns a chunk if enough output is buffered, or null. */
  #endSlice(): Uint8Array | null {
    this.#items = 0;
    return this.#out.length < SLICE_BYTES ? null : this.#out.take(this.#reuseBuffer);
  }
}

function redacted({
  action,
  node,
  prevNode,
  etcdIndex,
  refresh,
  groupFrom,
  groupThrough,
}: StoreEvent): StoreEvent {
  const options = { refresh, group: { from: groupFrom, through: groupThrough } };
  return new StoreEvent(
    action,
    { ...node, value: node.value && "" },
    prevNode && { ...prevNode, value: "" },
    etcdIndex,
    options,
  );
}

function withSlash(path: Uint8Array): Uint8Array {
  const prefix = new Uint8Array(path.length + 1);
  prefix.set(path);
  prefix[path.length] = SLASH;
  return prefix;
}
