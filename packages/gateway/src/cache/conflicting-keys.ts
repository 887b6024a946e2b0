// Files that have no place in the tree: v3 knows no directories, and so allows `/a` and `/a/b` at once. Other software may
// have very many of them, and remove them one by one. Hot path.

/** Such a file. */
export interface LeftOut {
  readonly value: string;
  readonly lease: bigint;
  /** Of its last change. */
  readonly revision: number;
}

/** All of them, by path. */
export class LeftOutFiles {
  readonly #files = new Map<string, LeftOut>();
  /** The paths below each one that is above some. */
  readonly #below = new Map<string, Set<string>>();

  get size(): number {
    return this.#files.size;
  }

  has(path: string): boolean {
    return this.#files.has(path);
  }

  set(path: string, file: LeftOut): void {
    this.#files.set(path, file);
    for (const top of above(path)) {
      const known = this.#below.get(top);
      if (known === undefined) this.#below.set(top, new Set([path]));
      else known.add(path);
    }
  }

  /** Whether it was one. */
  delete(path: string): boolean {
    if (!this.#files.delete(path)) return false;
    for (const top of above(path)) {
      const known = this.#below.get(top);
      known?.delete(path);
      if (known?.size === 0) this.#below.delete(top);
    }
    return true;
  }

  /** Those that something at `path` may have kept out: above it, the highest first, at it, and below it. */
  near(path: string): readonly (readonly [path: string, file: LeftOut])[] {
    const found: (readonly [string, LeftOut])[] = [];
    for (const paths of [above(path).toReversed(), [path], this.#below.get(path) ?? []])
      for (const one of paths) {
        const file = this.#files.get(one);
        if (file !== undefined) found.push([one, file]);
      }
    return found;
  }
}

/** The paths above one, the lowest first. */
function above(path: string): readonly string[] {
  const found: string[] = [];
  for (let end = path.lastIndexOf("/"); end > 0; end = path.lastIndexOf("/", end - 1))
    found.push(path.slice(0, end));
  return found;
}
