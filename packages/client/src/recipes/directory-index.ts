// Indexes files by directory, so that finding those below one directory does not scan the others.

/** The tree of a set of clean keys. */
export class DirectoryIndex {
  /** The keys of each directory's children. A directory is present exactly while it has a file at some depth. */
  readonly #children = new Map<string, Set<string>>();

  readonly #files: Pick<ReadonlySet<string>, "has">;

  /** The caller changes `files` first, and then reports the change with `add` or `delete`. */
  constructor(files: Pick<ReadonlySet<string>, "has">) {
    this.#files = files;
  }

  /** Adds a file. Idempotent. */
  add(file: string): void {
    for (let key = file; key !== ""; key = parentOf(key)) {
      const siblings = this.#children.get(parentOf(key));
      if (siblings !== undefined) return void siblings.add(key);
      this.#children.set(parentOf(key), new Set([key]));
    }
  }

  /** Removes a file. While a cache replaces its state, a key can be both a file and a directory. */
  delete(file: string): void {
    for (
      let key = file;
      key !== "" && !this.#children.has(key) && !this.#files.has(key);
      key = parentOf(key)
    ) {
      const siblings = this.#children.get(parentOf(key));
      siblings?.delete(key);
      if (siblings?.size === 0) this.#children.delete(parentOf(key));
    }
  }

  /** Returns the keys of all files and directories below `directory`. */
  below(directory: string): string[] {
    const keys = [...(this.#children.get(directory) ?? [])];
    for (const key of keys) for (const child of this.#children.get(key) ?? []) keys.push(child);
    return keys;
  }
}

function parentOf(key: string): string {
  return key.slice(0, key.lastIndexOf("/"));
}
