import { describe, expect, test } from "vitest";
import { Store } from "../store.ts";

const MIB = 1024 * 1024;
const FILE = { dir: false, expiration: null, refresh: false };

/** The limits of a cluster member with a 256 MB heap. */
function newStore(): Store {
  const store = new Store({ namespaces: ["/1"], now: () => 0n });
  store.limitHistory(18 * MIB);
  store.changes.favorSmallEvents();
  store.changes.limit(32 * MIB);
  return store;
}

function write(store: Store, count: number, keyOf: (n: number) => string, value = "v"): void {
  for (let n = 0; n < count; n++) store.set(`/1${keyOf(n)}`, { ...FILE, value });
}

function remove(store: Store, key: string): number {
  return store.delete(`/1${key}`, { dir: true, recursive: true }).etcdIndex;
}

/** Makes a small change, replaces a 100 kB value and deletes 10,000 keys. Returns a check that all are in the log. */
function makeMistakes(store: Store): () => void {
  write(store, 10_000, (n) => `/config/${n}`);
  write(store, 1, () => "/web/page", "p".repeat(100_000));
  write(store, 1, () => "/web/color", "green");
  const from = store.index + 1;
  write(store, 1, () => "/web/color", "red");
  write(store, 1, () => "/web/page", "");
  remove(store, "/config");
  return () => {
    const [color, page, config] = store.changes.from(from);
    expect(color?.prevNode?.value).toBe("green");
    expect(page?.prevNode?.value?.length).toBe(100_000);
    expect(store.changes.removedBy(config!)?.children?.size).toBe(10_000);
    expect(store.historyBytes).toBeLessThanOrEqual(22.5 * MIB);
  };
}

describe("another user's changes survive", () => {
  test.each([
    [2_000_000, 1],
    [1_000_000, 20],
    [200_000, 1],
    [200_000, 20],
    [20_000, 1],
    [20_000, 20],
    [20_000, 1_000],
  ])("rewrites of %i bytes to %i keys", (length, keyCount) => {
    const store = newStore();
    const check = makeMistakes(store);
    write(store, 40_000_000 / length, (n) => `/batch/${n % keyCount}/state`, "x".repeat(length));
    check();
    expect([...store.changes.from(1)].some((event) => store.changes.isLost(event))).toBe(true);
  });

  test("the creation and deletion of large directories", () => {
    const store = newStore();
    const check = makeMistakes(store);
    for (let run = 0; run < 30; run++) {
      write(store, 100, (n) => `/batch/${run}/${n}`, "x".repeat(20_000));
      remove(store, `/batch/${run}`);
    }
    check();
  });

  test("in a log that is full of small events", () => {
    const store = newStore();
    write(store, 45_000, () => "/heartbeat");
    const check = makeMistakes(store);
    write(store, 5_000, () => "/heartbeat");
    check();
  });
});

test("a busy key gives way before its many quiet siblings", () => {
  const store = newStore();
  write(store, 100, (n) => `/shared/${n}`, "q".repeat(10_000));
  write(store, 200, () => "/shared/busy", "x".repeat(200_000));

  const lost = [...store.changes.from(1)].filter((event) => store.changes.isLost(event));
  expect(store.changes.startIndex).toBe(1);
  expect(new Set(lost.map(({ node }) => node.key))).toEqual(new Set(["/1/shared/busy"]));
  expect(lost.map(({ etcdIndex }) => etcdIndex)).toEqual(lost.map((_, n) => 101 + n));
});

test("a directory that is too large displaces nothing, and watches still know its paths", () => {
  const store = newStore();
  write(store, 3_000, (n) => `/web/large/${n}`, "x".repeat(8_000));
  const check = makeMistakes(store);
  const since = remove(store, "/web/large");

  const [event] = store.changes.from(since);
  const watch = (key: string): unknown => store.watch(key, { recursive: false, stream: false, since }).take();
  expect(store.changes.removedBy(event!)).toBeNull();
  expect([watch("/1/web/large/7"), watch("/1/web/large/none")]).toEqual([event, null]);
  check();
});

test("a kept directory does not retain its previous ancestors", () => {
  const store = newStore();
  write(store, 1, () => "/a/b/c");
  const [event] = store.changes.from(remove(store, "/a/b"));

  expect(store.changes.removedBy(event!)).toMatchObject({
    parent: { parent: { parent: null, children: null }, children: { size: 0 } },
  });
});
