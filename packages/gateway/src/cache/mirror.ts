// The store's own tree, filled with what etcd tells: each revision is repeated here as the operation of the v2 API that
// it was, or that it looks like if other software made it. So listings, errors, events and watches are the store's.
// Hot path.

import {
  bytesToText,
  EtcdError,
  Store,
  StoreImage,
  textToBytes,
  type NodeView,
  type StoreEvent,
  type Watcher,
  type WatchOptions,
} from "@kv/store";
import type { KeyValue, WatchEvent } from "./etcd/messages.ts";
import { NAMESPACES, type Layout, type Meaning } from "./layout.ts";
import { expirationOf } from "./lease-ids.ts";
import { LeftOutFiles } from "./left-out.ts";
import { LongPolls } from "./long-polls.ts";
import { Notices } from "./notices.ts";
import { directoryExpiration, isForeign, missingAbove, parentOf, type Picture } from "./picture.ts";
import type { Progress } from "./progress.ts";
import { decodeRecord, type OperationRecord } from "./record.ts";

interface Step {
  readonly meaning: Meaning;
  readonly isDelete: boolean;
  readonly kv: KeyValue;
}

const ANYTHING = { prevValue: "", prevIndex: 0 };
const WHOLE = { dir: true, recursive: true };

/** What one gateway knows of the keys. */
export class Mirror {
  readonly store: Store;
  notices: Notices = new Notices();
  /** Added to revisions to make indexes. */
  offset = 0;
  /** All indexes are others from now on: everything has to be read anew, and watches end. */
  isOutdated = false;
  /** Pictures taken over: where etcd was restored, the same indexes mean something else behind the next one. */
  adoptedCount = 0;
  /** There are keys for which v2 has no name, or were some: a range that looks empty here need not be so. */
  hasNameless = false;
  readonly #layout: Layout;
  readonly #progress: Progress;
  readonly #polls: LongPolls;
  /** Events of the revision that is being applied. */
  #eventCount = 0;
  #unmarked: Set<string> = new Set();
  #leased: Set<string> = new Set();
  #leftOut: LeftOutFiles = new LeftOutFiles();
  /** Files that had no place for a while: the store has them as new, and etcd knows them since this revision. */
  readonly #olderRevisions = new Map<string, number>();

  constructor(layout: Layout, progress: Progress, now: () => bigint) {
    this.#layout = layout;
    this.#progress = progress;
    this.store = new Store({ namespaces: NAMESPACES, now });
    this.#polls = new LongPolls(this.store);
  }

  /** Takes over a picture instead of all that was known. With `hasOtherPast` it is no later state of that. */
  adopt(picture: Picture, { hasOtherPast = false }: { readonly hasOtherPast?: boolean } = {}): void {
    this.adoptedCount++;
    const { index } = picture.image;
    // A key may have another value at the same index. All watches end with a store that is empty in between: with error 401 if
    // it is later, for which clients read again, and with 400 if it goes back.
    if (hasOtherPast) this.#emptyAt(index === this.store.index ? index - 1 : index);
    // With the keys in etcd's v2 API nothing happens here any more: who waits has to ask there.
    if (picture.notices.servesV2) this.#emptyAt(0);
    this.store.adopt(picture.image);
    this.offset = picture.offset;
    this.notices = picture.notices;
    this.hasNameless = picture.hasNameless;
    this.#unmarked = picture.unmarked;
    this.#leased = picture.leased;
    this.#leftOut = picture.leftOut;
    this.#olderRevisions.clear();
    this.#polls.clear();
    this.isOutdated = false;
    this.#progress.jump(picture.revision);
  }

  /** Whether a directory exists only because of what is in it. */
  isUnmarked(path: string): boolean {
    return this.#unmarked.has(path);
  }

  /** Whether etcd also has a file where this mirror shows a directory. */
  hidesFile(path: string): boolean {
    return this.#leftOut.has(path);
  }

  /** The revision of a file's last change, as etcd has it. */
  revisionOf(path: string, { modifiedIndex }: NodeView): number {
    return this.#olderRevisions.get(path) ?? modifiedIndex - this.offset;
  }

  /** Whether a file may end by itself. */
  hasLease(path: string): boolean {
    return this.#leased.has(path) || (this.store.look(path)?.expiration ?? null) !== null;
  }

  /**
   * Watches for a client.
   *
   * @throws {EtcdError} 401 if it has to read again
   */
  watch(path: string, options: WatchOptions): Watcher {
    return this.#polls.watch(path, options);
  }

  /** Repeats one revision: all that has happened in it. */
  apply(revision: number, events: readonly WatchEvent[]): void {
    const index = revision + this.offset;
    this.#eventCount = 0;
    const all = events.map(({ isDelete, kv }) => ({
      isDelete,
      kv,
      meaning: this.#layout.meaningOf(kv.key),
    }));
    const steps = this.#leftOut.size === 0 ? all : this.#shownOf(all);
    const record = recordIn(steps);
    const marked = new Set<string>();
    for (const { meaning, isDelete } of steps)
      if (meaning.kind === "directory" && !isDelete) marked.add(meaning.path);
    const event =
      record === null ? this.#infer(steps, marked, index) : this.#repeat(record, steps, marked, index);
    for (const path of marked) this.#unmarked.delete(path);
    for (const { meaning, isDelete, kv } of steps) {
      if (meaning.kind === "offset" || meaning.kind === "serves") this.isOutdated = true;
      if (meaning.kind === "nameless") this.hasNameless = true;
      this.notices.take(meaning, kv, isDelete);
    }
    if (this.#eventCount > 1) this.#polls.share(index);
    // A revision that means nothing to clients moves the index all the same.
    if (this.store.index < index) this.store.follow(index + 1);
    this.#progress.reach(revision, event);
  }

  #emptyAt(index: number): void {
    this.store.adopt(new StoreImage(index, { namespaces: NAMESPACES }));
  }

  /** Without the end of files that are not shown: at their paths may be directories, and those stay. */
  #shownOf(steps: readonly Step[]): readonly Step[] {
    return steps.filter(
      ({ meaning, isDelete }) => !isDelete || meaning.kind !== "file" || !this.#leftOut.delete(meaning.path),
    );
  }

  /** An operation of a gateway, this one or another. */
  #repeat(
    record: OperationRecord,
    steps: readonly Step[],
    marked: ReadonlySet<string>,
    index: number,
  ): StoreEvent | null {
    const { action, path, dir, refresh } = record;
    if (action === "delete" || action === "compareAndDelete" || action === "expire") {
      const node = this.store.look(path);
      // Of a file and a directory at one path another gateway may show the other one.
      if (node !== null && (node.children !== null) !== dir) return null;
      return this.#remove(path, action, index);
    }
    const written = steps.find(
      ({ meaning, isDelete }) =>
        !isDelete && meaning.kind === (dir ? "directory" : "file") && meaning.path === path,
    );
    if (written === undefined) return null;
    if (!dir) return this.#write(path, written.kv, { action, refresh, marked, index });
    const expiration = directoryExpiration(written.kv.value);
    this.#noteUnmarked(path, marked);
    return this.#carryOut(index, () => {
      if (action === "update") return this.store.update(path, { value: "", expiration, refresh });
      if (action === "create") return this.store.create(path, { dir, value: "", unique: false, expiration });
      return this.store.set(path, { dir, value: "", expiration, refresh });
    });
  }

  /** What other software did, or a gateway that had nothing to add. The first event is the one that counts. */
  #infer(steps: readonly Step[], marked: ReadonlySet<string>, index: number): StoreEvent | null {
    let first: StoreEvent | null = null;
    for (const { meaning, isDelete, kv } of steps) {
      if (meaning.kind !== "file") continue;
      const event = isDelete
        ? this.#remove(meaning.path, this.hasLease(meaning.path) ? "expire" : "delete", index)
        : this.#write(meaning.path, kv, { action: "set", refresh: false, marked, index });
      first ??= event;
    }
    for (const { meaning, isDelete, kv } of steps) {
      if (meaning.kind !== "directory") continue;
      if (isDelete) this.#unmark(meaning.path);
      else if (this.store.look(meaning.path) === null) {
        const expiration = directoryExpiration(kv.value);
        first ??= this.#carryOut(index, () =>
          this.store.set(meaning.path, { dir: true, value: "", expiration, refresh: false }),
        );
      }
    }
    return first;
  }

  #write(
    path: string,
    kv: Pick<KeyValue, "value" | "lease" | "modRevision">,
    how: {
      readonly action: OperationRecord["action"];
      readonly refresh: boolean;
      readonly marked: ReadonlySet<string>;
      readonly index: number;
    },
  ): StoreEvent | null {
    const { action, refresh, marked, index } = how;
    const value = bytesToText(kv.value);
    const expiration = expirationOf(kv.lease);
    if (this.#olderRevisions.size > 0) this.#olderRevisions.delete(path);
    if (this.store.look(path) === null) this.#noteUnmarked(path, marked);
    const event = this.#carryOut(index, () => {
      if (action === "create")
        return this.store.create(path, { dir: false, value, unique: false, expiration });
      if (action === "update") return this.store.update(path, { value, expiration, refresh });
      if (action === "compareAndSwap")
        return this.store.compareAndSwap(path, { ...ANYTHING, value, expiration, refresh });
      return this.store.set(path, { dir: false, value, expiration, refresh });
    });
    if (event === null) this.#leftOut.set(path, { value, lease: kv.lease, revision: kv.modRevision });
    else if (this.#leftOut.size > 0) this.#leftOut.delete(path);
    if (event !== null && isForeign(kv.lease)) this.#leased.add(path);
    else if (this.#leased.size > 0) this.#leased.delete(path);
    return event;
  }

  #remove(path: string, action: "delete" | "compareAndDelete" | "expire", index: number): StoreEvent | null {
    this.#leased.delete(path);
    const event = this.#carryOut(index, () => {
      if (action === "expire") return this.store.expire(path);
      if (action === "delete") return this.store.delete(path, WHOLE);
      return this.store.compareAndDelete(path, ANYTHING);
    });
    if (event?.prevNode?.dir === true) {
      for (const known of [this.#unmarked, this.#leased])
        for (const one of known) if (one === path || one.startsWith(`${path}/`)) known.delete(one);
    }
    this.#forgetAbove(path);
    this.#putBack(path, index);
    return event;
  }

  /** null: v2 has no such thing, as a key above another one. */
  #carryOut(index: number, operation: () => StoreEvent): StoreEvent | null {
    this.store.follow(index);
    try {
      const event = operation();
      this.#eventCount++;
      return event;
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      this.store.follow(index + 1);
      return null;
    }
  }

  #noteUnmarked(path: string, marked: ReadonlySet<string>): void {
    const look = (at: string): NodeView | null => this.store.look(at);
    for (const missing of missingAbove(path, look)) if (!marked.has(missing)) this.#unmarked.add(missing);
  }

  #unmark(path: string): void {
    const node = this.store.look(path);
    if (node === null || node.children === null) return;
    this.#unmarked.add(path);
    this.#forgetAbove(`${path}/`);
  }

  /** Directories without a mark end with the last thing in them. */
  #forgetAbove(path: string): void {
    if (this.#unmarked.size === 0) return;
    for (let at = parentOf(path); this.#unmarked.has(at); at = parentOf(at)) {
      const node = this.store.look(at);
      if (node !== null && node.children?.size !== 0) return;
      if (node !== null) this.store.forget(at);
      this.#unmarked.delete(at);
    }
  }

  /** What had no place beside the thing that was removed may have one now. */
  #putBack(removed: string, index: number): void {
    if (this.#leftOut.size === 0) return;
    for (const [path, file] of this.#leftOut.near(removed)) {
      this.#leftOut.delete(path);
      const { lease, revision: modRevision } = file;
      const kv = { value: Buffer.from(textToBytes(file.value)), lease, modRevision };
      const event = this.#write(path, kv, { action: "set", refresh: false, marked: new Set(), index });
      if (event !== null) this.#olderRevisions.set(path, modRevision);
    }
  }
}

/** What a gateway has written beside its changes. */
function recordIn(steps: readonly Step[]): OperationRecord | null {
  for (const { meaning, isDelete, kv } of steps)
    if (!isDelete && (meaning.kind === "operation" || meaning.kind === "change"))
      return decodeRecord(kv.value);
  return null;
}
