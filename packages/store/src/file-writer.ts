// Replaces or adds a file, attaches its lease and sets its revisions. Every API writes a key this way.

import { assert } from "@kv/shared/assert";
import type { StoredValue } from "./binary-value.ts";
import { keepRevisions, stampWrite, type Revisions } from "./key-space/revisions.ts";
import type { StoreNode } from "./node.ts";
import type { UnixNanos } from "./timestamp.ts";
import type { Place, Tree } from "./tree.ts";

/** What decides the revisions of a file. */
export interface Versioning {
  /** The revision of the write, or null below feature level 2. */
  readonly revision: number | null;
  /** The key before the write, or null if it is new. */
  readonly previous: (Partial<Revisions> & { readonly lease?: string | undefined }) | null;
  /** Whether the write is a TTL refresh or a move. It keeps the revisions, unless it changes the lease. */
  readonly isUnchanged: boolean;
}

export interface FileWrite extends Versioning {
  readonly path: string;
  /** The file at `path`, or null if there is none. */
  readonly file: StoreNode | null;
  readonly value: StoredValue;
  readonly expiration: UnixNanos | null;
  readonly lease: string | undefined;
  readonly index: number;
}

/** Returns the written file. `place` saves a second lookup of a new file's path. */
export function writeFile(tree: Tree, write: FileWrite, place?: Place): StoreNode {
  const { path, file, value, expiration, lease, index } = write;
  if (file !== null) tree.replaceFile(file, value, expiration, index);
  const node =
    file ?? tree.add(place ?? tree.locate(path, index), path, { dir: false, value, expiration }, index);
  if (lease !== undefined) tree.leases.attach(node, lease);
  advanceRevisions(node, write);
  return node;
}

/** Sets the revisions of a file that has just been written. */
export function advanceRevisions(file: StoreNode, { revision, previous, isUnchanged }: Versioning): void {
  if (revision === null) return;
  assert((previous?.modRevision ?? 0) <= revision, "the revision of a key never decreases");
  if (isUnchanged && previous !== null && previous.lease === file.lease) keepRevisions(file, previous);
  else stampWrite(file, previous, revision);
}
