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
  /** Names that are not in `#sorted` yet. Inserting each by itself would move the whole array each time. */
  readonly #added = new Set<string>();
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
    return this.#sorted.length + this.#added.size;
  }

  at(position: number): string | undefined {
    this.#merge();
    return this.#sorted[position];
  }

  isDirectory(name: string): boolean {
    return this.#directories.has(name);
  }

  has(name: string): boolean {
    return this.#added.has(name) || this.#sorted[this.#search(name)] === name;
  }

  /** Returns a name's position, or its insertion point. */
  positionOf(name: string): number {
    this.#merge();
    return this.#search(name);
  }

  /** @returns whether the entry is new or changed its type. */
  put(name: string, isDirectory: boolean): boolean {
    const isNew = !this.has(name);
    if (isNew) this.#added.add(name);
    const wasDirectory = this.#directories.has(name);
    if (isDirectory) this.#directories.add(name);
    else this.#directories.delete(name);
    return isNew || wasDirectory !== isDirectory;
  }

  /** @returns whether the name existed. */
  remove(name: string): boolean {
    if (!this.has(name)) return false;
    if (!this.#added.delete(name)) this.#sorted.splice(this.#search(name), 1);
    this.#directories.delete(name);
    return true;
  }

  #search(name: string, end: number = this.#sorted.length): number {
    let start = 0;
    while (start < end) {
      const middle = (start + end) >>> 1;
      if ((this.#sorted[middle] ?? "") < name) start = middle + 1;
      else end = middle;
    }
    return start;
  }

  /** Inserts the added names from the last to the first, so that no name moves twice. */
  #merge(): void {
    if (this.#added.size === 0) return;
    const [sorted, added] = [this.#sorted, [...this.#added].toSorted()];
    this.#added.clear();
    let end = sorted.length;
    for (const name of added) sorted.push(name);
    for (let name = added.pop(); name !== undefined; name = added.pop()) {
      const position = this.#search(name, end);
      for (; end > position; end--) sorted[end + added.length] = sorted[end - 1] ?? "";
      sorted[position + added.length] = name;
    }
  }
}
