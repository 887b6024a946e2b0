// A picture of the store that is written out in slices while the store goes on (picture.ts).

import { assert } from "./assert.ts";
import { childrenAt, type Children } from "./children.ts";
import { eventToJson, statsToJson } from "./json.ts";
import type { HistoryState } from "./event-history.ts";
import { ascii, JsonWriter } from "./json-writer.ts";
import type { StoreNode } from "./node.ts";
import { Picture } from "./picture.ts";
import type { StoreStats } from "./stats.ts";
import { formatTimestamp, ZERO_TIME } from "./timestamp.ts";
import type { Tree } from "./tree.ts";

/** Bytes after which a slice ends; a chunk holds at most this and one node or event more. */
const SLICE_BYTES = 256 * 1024;
/** Room for a node or event more of the usual kind. */
const SPARE_BYTES = 16 * 1024;

/** Nodes and events a slice handles at most. */
const SLICE_ITEMS = 4_096;

const SLASH = 0x2f;

const ROOT = ascii('{"Root":{"Path":"/');
const ROOT_PREFIX = ascii("/");
const COMMA = ascii(",");
const PATH = ascii(':{"Path":"');
const CREATED_INDEX = ascii('","CreatedIndex":');
const MODIFIED_INDEX = ascii(',"ModifiedIndex":');
const EXPIRE_TIME = ascii(',"ExpireTime":"');
const VALUE = ascii('","Value":');
const NEVER_AND_VALUE = ascii(`,"ExpireTime":"${ZERO_TIME}","Value":`);
const CHILDREN = ascii(',"Children":{');
const NO_CHILDREN = ascii(',"Children":null}');
const END_OF_DIRECTORY = ascii("}}");

/** What is frozen beside the tree. */
export interface FrozenParts {
  readonly index: number;
  readonly version: number;
  readonly history: HistoryState;
  readonly stats: StoreStats;
}

/** A directory on the way from the root to the node being written. */
interface Frame {
  readonly children: Children;
  /** Escaped path of the directory with a trailing slash. */
  readonly prefix: Uint8Array;
  isEmpty: boolean;
}

/**
 * The store at one index. Encode it once, or close it: until then the store saves for it what it overwrites.
 *
 * The result is etcd's snapshot JSON, the same bytes for the same state (members in byte order).
 */
export class FrozenStore {
  /** Store index of the picture. */
  readonly index: number;
  readonly #root: StoreNode;
  readonly #picture: Picture;
  readonly #parts: FrozenParts;
  readonly #out = new JsonWriter(SLICE_BYTES + SPARE_BYTES);
  #isLent = false;
  #items = 0;
  #isEncoding = false;

  /**
   * Begins to listen to the changes of `tree`.
   *
   * @internal
   */
  constructor(tree: Tree, parts: FrozenParts) {
    this.index = parts.index;
    this.#root = tree.root;
    this.#picture = new Picture(tree, parts.index);
    this.#parts = parts;
  }

  /**
   * Encodes the picture, calling `pause` between slices of a few milliseconds so that the store can go on:
   * typically `() => new Promise((resolve) => setImmediate(resolve))`.
   *
   * Chunks hold 256 KiB or more (one value if that is longer), the last one the rest. With `isLent` each is overwritten when
   * the next one is asked for. Breaking out of the loop closes the picture.
   */
  async *encode(options: {
    readonly pause: () => Promise<void>;
    readonly isLent?: boolean;
  }): AsyncGenerator<Uint8Array, void, void> {
    this.#isLent = options.isLent === true;
    for (const chunk of this.slices()) {
      if (chunk !== null) yield chunk;
      await options.pause();
    }
  }

  /**
   * The same, one slice per step and without a promise: a chunk, or null when the slice's work (sorting a large
   * directory) has not filled one yet.
   */
  *slices(): Generator<Uint8Array | null, void, void> {
    assert(!this.#isEncoding, "a frozen store is encoded once");
    this.#isEncoding = true;
    try {
      yield* this.#encodeTree();
      yield* this.#encodeHistory();
      const { index, stats, version } = this.#parts;
      this.#out.text(`,"CurrentIndex":${index},"Stats":${statsToJson(stats)},"CurrentVersion":${version}}`);
      yield this.#out.take(this.#isLent);
    } finally {
      this.close();
    }
  }

  /** Ends the picture without encoding it. May be called twice. */
  close(): void {
    this.#picture.close();
  }

  *#encodeTree(): Generator<Uint8Array | null, void, void> {
    const out = this.#out;
    out.raw(ROOT);
    this.#putFields(this.#root);
    out.raw(CHILDREN);
    const frames: Frame[] = [
      { children: yield* this.#childrenOf(this.#root), prefix: ROOT_PREFIX, isEmpty: true },
    ];
    for (let frame = frames.at(-1); frame !== undefined; frame = frames.at(-1)) {
      const node = frame.children.next();
      if (node === null) {
        out.raw(END_OF_DIRECTORY);
        frames.pop();
      } else {
        if (!frame.isEmpty) out.raw(COMMA);
        frame.isEmpty = false;
        out.string(node.name);
        out.raw(PATH);
        const pathStart = out.length;
        out.raw(frame.prefix);
        out.escaped(node.name);
        const pathEnd = out.length;
        this.#putFields(node);
        if (node.children === null) out.raw(NO_CHILDREN);
        else {
          out.raw(CHILDREN);
          const prefix = withSlash(out.written(pathStart, pathEnd));
          frames.push({ children: yield* this.#childrenOf(node), prefix, isEmpty: true });
        }
      }
      if (this.#isSliceFull()) yield this.#endSlice();
    }
  }

  *#encodeHistory(): Generator<Uint8Array | null, void, void> {
    const { events, size, front, back, startIndex, lastIndex } = this.#parts.history;
    this.#out.text(',"WatcherHub":{"EventHistory":{"Queue":{"Events":[');
    for (let slot = 0; slot < events.length; slot++) {
      const event = events[slot] ?? null;
      this.#out.text(`${slot === 0 ? "" : ","}${event === null ? "null" : eventToJson(event)}`);
      if (this.#isSliceFull()) yield this.#endSlice();
    }
    this.#out.text(`],"Size":${size},"Front":${front},"Back":${back},"Capacity":${events.length}}`);
    this.#out.text(`,"StartIndex":${startIndex},"LastIndex":${lastIndex}}}`);
  }

  *#childrenOf(directory: StoreNode): Generator<Uint8Array | null, Children, void> {
    const gathering = childrenAt(this.#picture, directory, true);
    for (;;) {
      const { done, value } = gathering.next();
      if (done === true) return value;
      yield this.#endSlice();
    }
  }

  /** Everything of a node between its path, whose last quote is missing, and its children. */
  #putFields(node: StoreNode): void {
    const out = this.#out;
    const { createdIndex, modifiedIndex, expiration, value } = this.#picture.fieldsOf(node);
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
    out.string(value);
  }

  #isSliceFull(): boolean {
    this.#items++;
    return this.#items >= SLICE_ITEMS || this.#out.length >= SLICE_BYTES;
  }

  /** What was written as a chunk if there is enough of it, else null. */
  #endSlice(): Uint8Array | null {
    this.#items = 0;
    return this.#out.length < SLICE_BYTES ? null : this.#out.take(this.#isLent);
  }
}

function withSlash(path: Uint8Array): Uint8Array {
  const prefix = new Uint8Array(path.length + 1);
  prefix.set(path);
  prefix[path.length] = SLASH;
  return prefix;
}
