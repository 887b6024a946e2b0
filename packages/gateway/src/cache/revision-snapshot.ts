// Builds the v2 tree, and the mirror's bookkeeping, from all keys at one revision.

import { bytesToText, StoreImage, type NodeView } from "@kv/store";
import type { KeyValue } from "../etcd/messages.ts";
import { NAMESPACES, type Layout } from "../layout.ts";
import { expirationOf, foreignLeaseId } from "../write/lease-ids.ts";
import { ConflictingKeys, type ConflictingKey } from "./conflicting-keys.ts";
import { ControlKeys } from "./control-keys.ts";
import { decodeRecords } from "../write/operation-record.ts";

/** A file and its create revision. */
interface PrefixCandidate {
  readonly path: string;
  readonly file: ConflictingKey;
  readonly since: number;
}

/** A snapshot under construction. Keys must be added in key order. */
export class RevisionSnapshot {
  readonly revision: number;
  /** Added to an etcd revision to get the v2 index. */
  readonly offset: number;
  readonly image: StoreImage;
  /** Implicit directories, which have no marker and exist only while they are not empty. */
  readonly unmarked: Set<string> = new Set();
  readonly conflicts: ConflictingKeys = new ConflictingKeys();
  readonly controlKeys: ControlKeys = new ControlKeys();
  /** Whether any key is not a valid v2 path. */
  hasInvalidV2Keys = false;
  readonly #layout: Layout;
  readonly #changes = new Map<string, { readonly revision: number; readonly created: number }>();
  /** The files whose paths may be a prefix of the next key. Each entry is a prefix of the following one. */
  readonly #prefixStack: PrefixCandidate[] = [];

  constructor(layout: Layout, revision: number, offset: number) {
    this.revision = revision;
    this.offset = offset;
    this.image = new StoreImage(revision + offset, { namespaces: NAMESPACES });
    this.#layout = layout;
  }

  add(kv: KeyValue): void {
    const parsed = this.#layout.parseKey(kv.key);
    switch (parsed.kind) {
      case "file":
        return this.#addFile(parsed.path, kv);
      case "directory": {
        const expiration = directoryExpiration(kv.value);
        this.#noteUnmarked(parsed.path);
        this.unmarked.delete(parsed.path);
        this.image.addDirectory(parsed.path, expiration, kv.createRevision + this.offset);
        return;
      }
      case "change": {
        const created = decodeRecords(kv.value)[0]?.created ?? 0;
        this.#changes.set(parsed.path, { revision: kv.modRevision, created });
        return;
      }
      case "gateway":
      case "serves":
      case "hold":
        return this.controlKeys.apply(parsed, kv, false);
      case "nameless":
        this.hasInvalidV2Keys = true;
        return;
      case "operation":
      case "offset":
      case "other":
    }
  }

  #addFile(path: string, { value, lease, createRevision, modRevision }: KeyValue): void {
    const file = { value: bytesToText(value), lease, revision: modRevision };
    const one = { path, file, since: createRevision };
    while (!path.startsWith(this.#prefixStack.at(-1)?.path ?? "")) this.#prefixStack.pop();
    if (!this.#place(path, file)) this.#addConflict(one);
    this.#prefixStack.push(one);
  }

  /**
   * Resolves a conflict between a file and its ancestor in favor of the older key, as a running gateway would
   * have. What clients see must not depend on when their gateway started.
   */
  #addConflict(one: PrefixCandidate): void {
    this.conflicts.set(one.path, one.file);
    const above = this.#prefixStack.find(
      ({ path }) => one.path.startsWith(`${path}/`) && !this.conflicts.has(path),
    );
    if (above === undefined || above.since <= one.since) return;
    this.image.remove(above.path);
    this.conflicts.set(above.path, above.file);
    // Hiding the ancestor may reveal other keys.
    for (const [path, file] of [[one.path, one.file] as const, ...this.conflicts.near(above.path)])
      if (this.#place(path, file)) this.conflicts.delete(path);
  }

  /** Adds a file to the tree. Returns false if it conflicts with an existing node. */
  #place(path: string, { value, lease, revision }: ConflictingKey): boolean {
    const change = this.#changes.get(path);
    // A plain set writes no change record, and v2 resets `createdIndex` on a set.
    const created = change?.revision === revision ? change.created : 0;
    this.#noteUnmarked(path);
    return this.image.addFile(path, {
      value,
      expiration: expirationOf(lease),
      createdIndex: (created || revision) + this.offset,
      modifiedIndex: revision + this.offset,
      lease: foreignLeaseId(lease),
    });
  }

  #noteUnmarked(path: string): void {
    for (const missing of missingAbove(path, (at) => this.image.peekNode(at))) this.unmarked.add(missing);
  }
}

/** Returns the missing ancestors of a path, nearest first. */
export function missingAbove(path: string, peek: (path: string) => NodeView | null): readonly string[] {
  const missing: string[] = [];
  let parent = parentOf(path);
  while (parent !== "" && peek(parent) === null) {
    missing.push(parent);
    parent = parentOf(parent);
  }
  return missing;
}

/** Returns the parent path, or "" for a top-level directory. */
export function parentOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/"));
}

/** Decodes a directory marker, which holds a lease ID if the directory has a TTL and is otherwise empty. */
export function directoryExpiration(value: Uint8Array): bigint | null {
  if (value.length === 0) return null;
  const text = bytesToText(value);
  return /^\d{1,19}$/.test(text) ? expirationOf(BigInt(text)) : null;
}

export function directoryMarker(lease: bigint): Uint8Array {
  return Buffer.from(lease === 0n ? "" : String(lease));
}
