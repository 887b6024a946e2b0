// Tracks v3 keys that cannot be placed in the v2 tree. v3 has no directories, so `/a` and `/a/b` can both
// exist. A v3 client may create many such keys and delete them one by one.

/** A key that is hidden because it conflicts with an ancestor or descendant. */
export interface ConflictingKey {
  readonly value: string;
  readonly lease: bigint;
  /** The revision of its last modification. */
  readonly revision: number;
}

/** The conflicting keys, indexed by path. */
export class ConflictingKeys {
  readonly #files = new Map<string, ConflictingKey>();
  /** Maps each ancestor path to the conflicting keys below it. */
  readonly #below = new Map<string, Set<string>>();

  get size(): number {
    return this.#files.size;
  }

  has(path: string): boolean {
    return this.#files.has(path);
  }

  set(path: string, file: ConflictingKey): void {
    this.#files.set(path, file);
    for (const top of above(path)) {
      const known = this.#below.get(top);
      if (known === undefined) this.#below.set(top, new Set([path]));
      else known.add(path);
    }
  }

  /** Removes a key. Returns whether it was present. */
  delete(path: string): boolean {
    if (!this.#files.delete(path)) return false;
    for (const top of above(path)) {
      const known = this.#below.get(top);
      known?.delete(path);
      if (known?.size === 0) this.#below.delete(top);
    }
    return true;
  }

  /**
   * Returns the keys that a node at `path` may have displaced: its ancestors from the top down, the path
   * itself, then its descendants.
   */
  near(path: string): readonly (readonly [path: string, file: ConflictingKey])[] {
    const found: (readonly [string, ConflictingKey])[] = [];
    for (const paths of [above(path).toReversed(), [path], this.#below.get(path) ?? []])
      for (const one of paths) {
        const file = this.#files.get(one);
        if (file !== undefined) found.push([one, file]);
      }
    return found;
  }
}

/** Returns the ancestors of a path, nearest first. */
function above(path: string): readonly string[] {
  const found: string[] = [];
  for (let end = path.lastIndexOf("/"); end > 0; end = path.lastIndexOf("/", end - 1))
    found.push(path.slice(0, end));
  return found;
}
