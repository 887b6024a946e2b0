import { describe, expect, test } from "vitest";
import { ErrorCode, EtcdError } from "./errors.ts";
import { StoreImage } from "./image.ts";
import { Store } from "./store.ts";

const NAMESPACES = ["/1"];
const FILE = { dir: false, value: "x", expiration: null, refresh: false };
const ALL = { recursive: true, stream: true, since: 0 };

function newStore(): Store {
  return new Store({ namespaces: NAMESPACES, now: () => 0n });
}

function setAt(store: Store, index: number, path: string): void {
  store.follow(index);
  store.set(path, FILE);
}

describe("a store that mirrors external changes", () => {
  test("uses the given indexes, including gaps and duplicates", () => {
    const store = newStore();
    const watcher = store.watch("/1", ALL);
    setAt(store, 5, "/1/a");
    setAt(store, 9, "/1/b");
    setAt(store, 9, "/1/c");

    const seen = [watcher.take(), watcher.take(), watcher.take(), watcher.take()];
    expect(seen.map((event) => event?.node.modifiedIndex)).toStrictEqual([5, 9, 9, undefined]);
    expect(store.index).toBe(9);
    expect(() => store.follow(8)).toThrow("never decreases");
  });

  test("closes a slow stream only after all events of an index", () => {
    const store = newStore();
    const watcher = store.watch("/1", ALL);
    for (let count = 1; count <= 150; count++) setAt(store, 5, `/1/${count}`);
    setAt(store, 6, "/1/next");

    const seen = [];
    for (let event = watcher.take(); event !== null; event = watcher.take())
      seen.push(event.node.modifiedIndex);
    expect(watcher.ended).toBe(true);
    expect(seen).toStrictEqual(Array.from({ length: 150 }, () => 5));
  });

  test("finds the next event from an index that has none", () => {
    const store = newStore();
    for (const index of [5, 9, 12]) setAt(store, index, `/1/${index}`);

    const next = (since: number): string | undefined => store.watch("/1", { ...ALL, since }).take()?.node.key;
    expect([5, 6, 9, 10, 12].map(next)).toStrictEqual(["/1/5", "/1/9", "/1/9", "/1/12", "/1/12"]);
  });

  test("returns 401 only for evicted events", () => {
    const store = newStore();
    for (let count = 1; count <= 1_001; count++) setAt(store, 10 * count, "/1/a");

    expect(store.watch("/1", { ...ALL, since: 11 }).take()?.node.modifiedIndex).toBe(20);
    expect(() => store.watch("/1", { ...ALL, since: 10 })).toThrow(
      expect.objectContaining({ errorCode: ErrorCode.EventIndexCleared }),
    );
  });

  test("adopts an image's indexes and starts with a cleared history", () => {
    const store = newStore();
    const image = new StoreImage(40, { namespaces: NAMESPACES });
    const file = { value: "v", expiration: 7n, createdIndex: 12, modifiedIndex: 30 };
    expect(image.addDirectory("/1/d", null, 11)).toBe(true);
    expect(image.addFile("/1/d/f", file)).toBe(true);
    expect([image.addFile("/1/d", file), image.addFile("/1/d/f/g", file)]).toStrictEqual([false, false]);
    expect(image.addFile("/1/gone/f", file)).toBe(true);
    image.remove("/1/gone");
    expect(image.peekNode("/1/gone")).toBeNull();
    store.adopt(image);

    const { node, etcdIndex } = store.get("/1/d", { recursive: true, sorted: true });
    expect([etcdIndex, node.createdIndex, node.nodes?.[0]]).toMatchObject([
      40,
      11,
      { createdIndex: 12, modifiedIndex: 30 },
    ]);
    expect(() => store.watch("/1", { ...ALL, since: 40 })).toThrow(EtcdError);
    setAt(store, 50, "/1/later");
    expect(store.watch("/1", { ...ALL, since: 41 }).take()?.node.key).toBe("/1/later");
    store.checkInvariants();
  });

  test("lists overdue nodes without removing them", () => {
    const store = newStore();
    for (let at = 1n; at <= 9n; at++) store.set(`/1/${at}`, { ...FILE, expiration: at + 10n ** 18n });

    const paths = store.overdue(10n ** 18n + 4n, 100).map(({ path }) => path);
    expect(paths.toSorted()).toStrictEqual(["/1/1", "/1/2", "/1/3", "/1/4"]);
    expect(store.overdue(10n ** 18n + 9n, 3)).toHaveLength(3);
    expect(store.expire("/1/2")).toMatchObject({ action: "expire", node: { key: "/1/2" } });
    expect(store.overdue(10n ** 18n + 4n, 100)).toHaveLength(3);
  });

  test("checks preconditions without writing", () => {
    const store = newStore();
    store.set("/1/a", FILE);
    const { rules } = store;

    expect(() => rules.checkCreate("/1/a")).toThrow(
      expect.objectContaining({ errorCode: ErrorCode.KeyExists }),
    );
    expect(() => rules.checkCompareAndSwap("/1/a", { prevValue: "y", prevIndex: 0 })).toThrow(
      expect.objectContaining({ etcdCause: "[y != x]" }),
    );
    rules.checkSet("/1/b", { refresh: false });
    rules.checkDelete("/1/a", { dir: false, recursive: false });
    expect([store.index, store.peekNode("/1/a")?.value, store.peekNode("/1/b")]).toStrictEqual([
      1,
      "x",
      null,
    ]);
  });

  test("forgets an empty directory without an event", () => {
    const store = newStore();
    store.set("/1/d/f", FILE);
    const watcher = store.watch("/1", ALL);
    expect(() => store.forget("/1/d")).toThrow("empty");
    store.expire("/1/d/f");
    store.forget("/1/d");

    expect(store.peekNode("/1/d")).toBeNull();
    expect([watcher.take()?.action, watcher.take()]).toStrictEqual(["expire", null]);
  });
});
