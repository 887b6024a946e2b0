// A map with immutable snapshots in amortized constant time. Copying a large directory for each change would block
// the event loop during a burst of writes.
//
// Snapshots share a copy of the map and a log of the later writes. A snapshot serves `size`, `get` and `has` from
// those, and fills itself on any other use. A new copy is made once the log outgrows the previous one.

/** Up to this size, a snapshot is a plain copy. */
const COPY_LIMIT_ENTRIES = 1_000;

interface Write<V> {
  readonly key: string;
  /** Null for a deletion. */
  readonly entry: { readonly value: V } | null;
  readonly position: number;
  /** The previous write of the same key. */
  readonly previous: Write<V> | undefined;
}

interface History<V> {
  readonly base: ReadonlyMap<string, V>;
  readonly log: Write<V>[];
  readonly latest: Map<string, Write<V>>;
}

/** A map by key that keeps a history only while snapshots are taken. */
export class VersionedMap<V> {
  readonly #current = new Map<string, V>();
  #history: History<V> | null = null;

  /** The map itself, which later writes modify. */
  get current(): ReadonlyMap<string, V> {
    return this.#current;
  }

  set(key: string, value: V): void {
    this.#record(key, { value });
    this.#current.set(key, value);
  }

  /** Returns whether the key existed. */
  delete(key: string): boolean {
    this.#record(key, null);
    return this.#current.delete(key);
  }

  /** Returns a new Map that later writes do not modify. */
  snapshot(): ReadonlyMap<string, V> {
    if (this.#current.size <= COPY_LIMIT_ENTRIES) return new Map(this.#current);
    this.#history ??= { base: new Map(this.#current), log: [], latest: new Map() };
    return lazyCopy(this.#history, this.#current.size);
  }

  #record(key: string, entry: Write<V>["entry"]): void {
    if (this.#history === null) return;
    const { base, log, latest } = this.#history;
    const write = { key, entry, position: log.length, previous: latest.get(key) };
    latest.set(key, write);
    if (log.push(write) > base.size) this.#history = null;
  }
}

/** Returns a proxy, because `structuredClone` would silently treat an unfilled subclass of Map as empty. */
function lazyCopy<V>({ base, log, latest }: History<V>, size: number): ReadonlyMap<string, V> {
  const end = log.length;
  const find = (key: string): { readonly value: V | undefined } | null => {
    let write = latest.get(key);
    while (write !== undefined && write.position >= end) write = write.previous;
    if (write !== undefined) return write.entry;
    return base.has(key) ? { value: base.get(key) } : null;
  };
  const lookups = { size, get: (key: string) => find(key)?.value, has: (key: string) => find(key) !== null };
  let copy: Map<string, V> | null = null;
  const filled = (): Map<string, V> => (copy ??= replay(base, log.slice(0, end)));
  // Node.js bypasses a proxy's traps when it prints one.
  const target = Object.defineProperty(new Map<string, V>(), Symbol.for("nodejs.util.inspect.custom"), {
    value: filled,
    configurable: true,
  });
  return new Proxy(target, {
    get(_, name): unknown {
      if (Object.hasOwn(lookups, name) && copy === null) return Reflect.get(lookups, name);
      if (name === "constructor" || !Object.hasOwn(Map.prototype, name)) return Reflect.get(target, name);
      const member: unknown = Reflect.get(filled(), name);
      return typeof member === "function" ? member.bind(copy) : member;
    },
  });
}

function replay<V>(base: ReadonlyMap<string, V>, writes: readonly Write<V>[]): Map<string, V> {
  const map = new Map(base);
  for (const { key, entry } of writes) {
    if (entry === null) map.delete(key);
    else map.set(key, entry.value);
  }
  return map;
}
