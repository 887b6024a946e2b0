// A directory's sorted names. There may be a million, so they are plain strings, updated in place.

import type { KeyEvent } from "../live/messages.ts";

const REMOVALS: ReadonlySet<string> = new Set(["delete", "expire", "compareAndDelete"]);

/** Reports whether an event removes its key. */
export function isRemoval({ action }: KeyEvent): boolean {
  return REMOVALS.has(action);
}

/** File and directory names, sorted by code unit. */
export class Names {
  readonly #sorted: string[];
  readonly #directories = new Set<string>();

  /** Takes the server's listing, in which directory names end with a slash. */
  constructor(listed: readonly string[]) {
    this.#sorted = listed.map((name) => {
      if (!name.endsWith("/")) return name;
      const bare = name.slice(0, -1);
      this.#directories.add(bare);
      return bare;
    });
    this.#sorted.sort(); // faster without a comparator
  }

  get count(): number {
    return this.#sorted.length;
  }

  at(position: number): string | undefined {
    return this.#sorted[position];
  }

  isDirectory(name: string): boolean {
    return this.#directories.has(name);
  }

  has(name: string): boolean {
    return this.#sorted[this.positionOf(name)] === name;
  }

  /** Returns a name's position, or its insertion point. */
  positionOf(name: string): number {
    let start = 0;
    let end = this.#sorted.length;
    while (start < end) {
      const middle = (start + end) >>> 1;
      if ((this.#sorted[middle] ?? "") < name) start = middle + 1;
      else end = middle;
    }
    return start;
  }

  /** @returns whether the entry is new or changed its type. */
  put(name: string, isDirectory: boolean): boolean {
    const position = this.positionOf(name);
    const isNew = this.#sorted[position] !== name;
    if (isNew) this.#sorted.splice(position, 0, name);
    const wasDirectory = this.#directories.has(name);
    if (isDirectory) this.#directories.add(name);
    else this.#directories.delete(name);
    return isNew || wasDirectory !== isDirectory;
  }

  /** @returns whether the name existed. */
  remove(name: string): boolean {
    const position = this.positionOf(name);
    if (this.#sorted[position] !== name) return false;
    this.#sorted.splice(position, 1);
    this.#directories.delete(name);
    return true;
  }
}
