// Removes the empty directories that the end of a v3 lease has left behind, where the lease's owner may write.
//
// A lease records one depth down to which it keeps directories, which cannot describe several permissions. Every member
// notes the directories that remain, so that the next leader can continue, and the leader deletes them as a v2 client
// would. Such a delete fails if the directory is no longer empty.

import type { Store } from "@kv/store";
import { cleanPath, isValuePath } from "@kv/store/internal";
import { kindOf } from "../entries/kinds.ts";
import { encodeRequest } from "../entries/v2/request-codec.ts";
import { KEYS_NAMESPACE, newRequest } from "../entries/v2/request.ts";
import { parentOf } from "../memory/subtree-growth.ts";
import type { Clock } from "../runtime/clock.ts";
import { unappliedRequests, type LeaderLog } from "./unapplied.ts";

/** The directories that one sweep examines. */
const SWEEP_DIRECTORIES = 512;

export interface DirectorySweeperDeps extends LeaderLog {
  readonly store: Pick<Store, "index" | "peekNode">;
  readonly clock: Pick<Clock, "defer">;
  /** See `AuthRecords`. */
  readonly auth: { mayWrite(user: string | null, key: string): boolean };
}

/** The directories that one member knows to have been left behind. */
export class DirectorySweeper {
  readonly #deps: DirectorySweeperDeps;
  /** Each store path with the owner of the lease, and the store index at the lease's end. */
  readonly #kept = new Map<string, { readonly owner: string | null; readonly index: number }>();
  #isSweepDue = false;

  constructor(deps: DirectorySweeperDeps) {
    this.#deps = deps;
  }

  /** Implements `Leases.onDirectoryKept`. */
  add(path: string, owner: string | null): void {
    this.#kept.set(path, { owner, index: this.#deps.store.index });
    if (!this.#isSweepDue) this.#deps.clock.defer(() => this.sweep());
    this.#isSweepDue = true;
  }

  /** Forgets the directories that need no delete. The leader proposes the others. Call it periodically. */
  sweep(): void {
    this.#isSweepDue = false;
    const empty = this.#kept.size === 0 ? [] : this.#nextEmpty();
    const written = empty.length > 0 && this.#deps.leaderTerm() !== null ? this.#pendingPaths() : null;
    if (written === null) return;
    for (const path of empty) {
      // The same request would delete a file, which a pending write or append could put in the directory's place.
      if (written.has(path) || written.has(parentOf(path))) continue;
      this.#deps.submit(encodeRequest({ ...newRequest("DELETE", path), dir: true }));
    }
  }

  #nextEmpty(): string[] {
    const { store, auth } = this.#deps;
    const empty = new Set<string>();
    let left = Math.min(this.#kept.size, SWEEP_DIRECTORIES);
    for (const [keptPath, kept] of this.#kept) {
      if (left-- === 0) break;
      this.#kept.delete(keptPath);
      let [path, node] = [keptPath, store.peekNode(keptPath)];
      for (; node === null; node = store.peekNode(path)) path = parentOf(path);
      if (node.children?.size !== 0 || node.createdIndex > kept.index) continue;
      // A put can create a `~value` file without naming its path.
      if (path === KEYS_NAMESPACE || isValuePath(path)) continue;
      if (!auth.mayWrite(kept.owner, path.slice(KEYS_NAMESPACE.length))) continue;
      this.#kept.set(path, kept);
      empty.add(path);
    }
    return [...empty];
  }

  /** Returns the paths that unapplied entries name, or null if they are unknown. */
  #pendingPaths(): Set<string> | null {
    const paths = unappliedRequests(this.#deps, 0)?.flatMap((request) => {
      const summary = kindOf(request).describe(request);
      return "path" in summary ? summary.path : summary.operations.map(({ target }) => target);
    });
    return paths === undefined ? null : new Set(paths.map((path) => cleanPath(path)));
  }
}
