// All keys of one revision as a tree, and what a gateway has to know beside it.

import { bytesToText, StoreImage, type NodeView } from "@kv/store";
import type { KeyValue } from "./etcd/messages.ts";
import { NAMESPACES, type Layout } from "./layout.ts";
import { expirationOf } from "./lease-ids.ts";
import { LeftOutFiles, type LeftOut } from "./left-out.ts";
import { Notices } from "./notices.ts";
import { decodeRecord } from "./record.ts";

/** A file, and since which revision its key exists. */
interface Begun {
  readonly path: string;
  readonly file: LeftOut;
  readonly since: number;
}

/** Takes keys in their order and becomes what they mean. */
export class Picture {
  readonly revision: number;
  /** Added to revisions to make indexes. */
  readonly offset: number;
  readonly image: StoreImage;
  /** Directories without a mark: they exist as long as something is in them. */
  readonly unmarked: Set<string> = new Set();
  /** Files with leases of other software, which do not tell when they end. */
  readonly leased: Set<string> = new Set();
  readonly leftOut: LeftOutFiles = new LeftOutFiles();
  readonly notices: Notices = new Notices();
  /** Among them are keys for which v2 has no name. */
  hasNameless = false;
  readonly #layout: Layout;
  readonly #changes = new Map<string, { readonly revision: number; readonly created: number }>();
  /** The files so far with which the next key may begin: each is the beginning of the one behind it. */
  readonly #begun: Begun[] = [];

  constructor(layout: Layout, revision: number, offset: number) {
    this.revision = revision;
    this.offset = offset;
    this.image = new StoreImage(revision + offset, { namespaces: NAMESPACES });
    this.#layout = layout;
  }

  add(kv: KeyValue): void {
    const meaning = this.#layout.meaningOf(kv.key);
    switch (meaning.kind) {
      case "file":
        return this.#addFile(meaning.path, kv);
      case "directory": {
        const expiration = directoryExpiration(kv.value);
        this.#noteUnmarked(meaning.path);
        this.unmarked.delete(meaning.path);
        this.image.addDirectory(meaning.path, expiration, kv.createRevision + this.offset);
        return;
      }
      case "change": {
        const created = decodeRecord(kv.value)?.created ?? 0;
        this.#changes.set(meaning.path, { revision: kv.modRevision, created });
        return;
      }
      case "gateway":
      case "serves":
      case "hold":
        return this.notices.take(meaning, kv, false);
      case "nameless":
        this.hasNameless = true;
        return;
      case "operation":
      case "offset":
      case "other":
    }
  }

  #addFile(path: string, { value, lease, createRevision, modRevision }: KeyValue): void {
    const file = { value: bytesToText(value), lease, revision: modRevision };
    const one = { path, file, since: createRevision };
    while (!path.startsWith(this.#begun.at(-1)?.path ?? "")) this.#begun.pop();
    if (!this.#place(path, file)) this.#leaveOut(one);
    this.#begun.push(one);
  }

  /**
   * Of files above and below each other the older one has the place, as in a gateway that has seen them come: what clients
   * find must not depend on when theirs was started.
   */
  #leaveOut(one: Begun): void {
    this.leftOut.set(one.path, one.file);
    const above = this.#begun.find(({ path }) => one.path.startsWith(`${path}/`) && !this.leftOut.has(path));
    if (above === undefined || above.since <= one.since) return;
    this.image.remove(above.path);
    this.leased.delete(above.path);
    this.leftOut.set(above.path, above.file);
    // Then others may have a place, too.
    for (const [path, file] of [[one.path, one.file] as const, ...this.leftOut.near(above.path)])
      if (this.#place(path, file)) this.leftOut.delete(path);
  }

  /** false: something else is in its way. */
  #place(path: string, { value, lease, revision }: LeftOut): boolean {
    const change = this.#changes.get(path);
    // Whoever only sets the key writes nothing beside it, and v2 counts such a file as new.
    const created = change?.revision === revision ? change.created : 0;
    this.#noteUnmarked(path);
    const isAdded = this.image.addFile(path, {
      value,
      expiration: expirationOf(lease),
      createdIndex: (created || revision) + this.offset,
      modifiedIndex: revision + this.offset,
    });
    if (isAdded && isForeign(lease)) this.leased.add(path);
    return isAdded;
  }

  #noteUnmarked(path: string): void {
    for (const missing of missingAbove(path, (at) => this.image.look(at))) this.unmarked.add(missing);
  }
}

/** The directories above a path that do not exist, the lowest first. */
export function missingAbove(path: string, look: (path: string) => NodeView | null): readonly string[] {
  const missing: string[] = [];
  let parent = parentOf(path);
  while (parent !== "" && look(parent) === null) {
    missing.push(parent);
    parent = parentOf(parent);
  }
  return missing;
}

/** "" for a top directory. */
export function parentOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/"));
}

/** Whether it is the lease of other software. */
export function isForeign(lease: bigint): boolean {
  return lease !== 0n && expirationOf(lease) === null;
}

/** The mark of a directory holds the lease that says when it expires; most are empty. */
export function directoryExpiration(value: Uint8Array): bigint | null {
  if (value.length === 0) return null;
  const text = bytesToText(value);
  return /^\d{1,19}$/.test(text) ? expirationOf(BigInt(text)) : null;
}

export function directoryMark(lease: bigint): Uint8Array {
  return Buffer.from(lease === 0n ? "" : String(lease));
}
