// Reads the state of a watch's keys at one index, for a stream with `initial=true`.

import { EtcdError, Listing, type NodeExtern, type StoreEvent } from "@kv/store";
import type { WatchFilter } from "./feed.ts";
import type { LocalState } from "./local-state.ts";
import { closeRead, walkNodes } from "./node-walk.ts";

/** A watch that is not recursive covers no children. */
const NO_CHILDREN = { after: null, count: 0 };

/** The nodes that a watch covers. It must be closed. */
export class InitialState {
  readonly #reads: (StoreEvent | Listing)[] = [];
  readonly #recursive: boolean;

  constructor(store: LocalState["store"], { paths, recursive }: WatchFilter) {
    this.#recursive = recursive;
    for (const path of paths) {
      if (recursive && paths.some((other) => covers(other, path))) continue;
      try {
        this.#reads.push(store.read(path, { recursive, sorted: true }, recursive ? null : NO_CHILDREN));
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error; // otherwise the key does not exist
      }
    }
  }

  /** Whether the state holds a copy-on-write view, and so needs a listing slot. */
  get isLarge(): boolean {
    return this.#reads.some((read) => read instanceof Listing);
  }

  /** Yields each node once, as `walkNodes` does. */
  *nodes(): Generator<NodeExtern | null, void, void> {
    for (const read of this.#reads) {
      for (const node of walkNodes(read)) {
        yield node;
        if (!this.#recursive) break;
      }
    }
  }

  close(): void {
    for (const read of this.#reads) closeRead(read);
  }
}

/** Reports whether a recursive listing of `directory` reaches `path`. It skips hidden keys. */
function covers(directory: string, path: string): boolean {
  return path.startsWith(`${directory}/`) && !path.includes("/_", directory.length);
}
