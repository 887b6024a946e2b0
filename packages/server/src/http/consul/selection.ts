// Maps a Consul key or prefix to the tree, and serializes the files that it selects in Consul's formats.
//
// The file `/a/b` is Consul's key `a/b`. Directories do not appear. A prefix is plain text, so `a` also selects `a2/b`.

import type { Listing, NodeExtern, StoreEvent } from "@kv/store";
import { isPermitted, type Identity } from "../../auth/authorizer.ts";
import { KEYS_NAMESPACE } from "../../entries/v2/request.ts";
import { base64Parts } from "../../streams/chunks.ts";
import type { WatchFilter } from "../../streams/feed.ts";
import type { LocalState } from "../../api/local-state.ts";
import { clientKey } from "../../streams/node-json.ts";
import { walkNodes } from "../../streams/node-walk.ts";
import { readFile } from "../kv/raw.ts";
import type { ConsulQuery } from "./query.ts";

/** The files that one request reads. */
export class Selection {
  /** Equal for selections of the same files. */
  readonly id: string;
  /** The store path of the key, or the text with which the selected store paths start. */
  readonly #prefix: string;
  /** The store path to read and watch. */
  readonly #path: string;
  readonly #isPrefix: boolean;
  readonly #identity: Identity;

  /** `param` is the clean path after `/v1/kv`. It starts with a slash and may end with one. */
  constructor(param: string, isPrefix: boolean, identity: Identity) {
    this.#prefix = KEYS_NAMESPACE + param;
    const slash = this.#prefix.lastIndexOf("/");
    // A listing of the parent omits a hidden name, so that is read directly.
    const isInParent = param.endsWith("/") || (isPrefix && this.#prefix[slash + 1] !== "_");
    this.#path = isInParent ? this.#prefix.slice(0, slash) : this.#prefix;
    this.#isPrefix = isPrefix;
    this.#identity = identity;
    this.id = JSON.stringify([param, isPrefix, identity.isRoot || identity.read]);
  }

  /** The events that change the selected files. */
  get filter(): WatchFilter {
    const accepts = (event: StoreEvent): boolean => {
      const { node, prevNode } = event;
      // A v2 write can replace a file with a directory.
      if (!event.isDirectoryRemoval()) return this.#includes(prevNode ?? node);
      // The removed files are unknown, so any overlap counts.
      return this.#prefix.startsWith(`${node.key}/`) || (this.#isPrefix && node.key.startsWith(this.#prefix));
    };
    return { paths: [this.#path], recursive: this.#isPrefix, accepts };
  }

  /** @throws {EtcdError} 100, 102 or 104 if no file is selected. */
  read(store: LocalState["store"]): StoreEvent | Listing {
    if (!this.#isPrefix) return readFile(store, this.#path);
    const flatPrefix = this.#prefix.slice(this.#path.length + 1);
    const page = { after: null, count: Number.POSITIVE_INFINITY, lazy: true, flatPrefix };
    return store.read(this.#path, { recursive: true, sorted: true }, page);
  }

  /** Yields a JSON array of entries or keys, or no text if no file is selected. Null marks the end of a slice of work. */
  *parts(read: StoreEvent | Listing, { keys, separator }: ConsulQuery): Generator<string | null, void, void> {
    let previous: string | null = null;
    for (const node of walkNodes(read)) {
      if (node === null) yield null;
      if (node === null || !this.#includes(node)) continue;
      const end = keys && separator !== "" ? node.key.indexOf(separator, this.#prefix.length) : -1;
      const path = end < 0 ? node.key : node.key.slice(0, end + separator.length);
      if (path === previous) continue;
      const key = JSON.stringify(clientKey(path).slice(1).toWellFormed());
      yield previous === null ? "[" : ",";
      previous = path;
      yield* keys ? [key] : entryParts(key, node);
    }
    if (previous !== null) yield "]";
  }

  #includes({ key, dir }: NodeExtern): boolean {
    if (dir || !key.startsWith(this.#prefix)) return false;
    return isPermitted(this.#identity, { key: clientKey(key), isWrite: false, recursive: false });
  }
}

function* entryParts(quotedKey: string, node: NodeExtern): Generator<string, void, void> {
  const quote = node.value ? '"' : "";
  yield `{"LockIndex":0,"Key":${quotedKey},"Flags":0,"Value":${quote}`;
  yield* node.value ? base64Parts(node.value) : ["null"];
  yield `${quote},"CreateIndex":${node.createdIndex},"ModifyIndex":${node.modifiedIndex}}`;
}
