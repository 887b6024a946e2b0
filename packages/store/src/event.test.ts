import { expect, test } from "vitest";
import { Store } from "./store.ts";

const FILE = { dir: false, value: "x", expiration: null, refresh: false };

function snapshotOf(store: Store): string {
  return Buffer.concat([...store.freeze().slices()].filter((chunk) => chunk !== null)).toString();
}

/** Returns a snapshot of three writes, with `marks` added to the events of the last two. */
function snapshotWith(marks: string): string {
  const store = new Store({ now: () => 0n });
  for (const key of ["/a", "/b", "/c"]) store.set(key, FILE);
  return snapshotOf(store).replaceAll(/"createdIndex":[23]}/g, `$&${marks}`);
}

test("a single write is its own group, which snapshots omit", () => {
  const store = new Store({ now: () => 0n });
  expect(store.set("/a", FILE)).toMatchObject({ groupFrom: 1, groupThrough: 1 });
  expect(snapshotOf(store)).not.toContain("group");
});

test("groups survive a snapshot", () => {
  const snapshot = snapshotWith(',"groupFrom":2,"groupThrough":3');
  const store = new Store({ now: () => 0n });
  store.recover(Buffer.from(snapshot));

  const watcher = store.watch("/", { recursive: true, stream: true, since: 1 });
  const events = [watcher.take(), watcher.take(), watcher.take()];
  expect(events.map((event) => `${event?.groupFrom}-${event?.groupThrough}`)).toEqual(["1-1", "2-3", "2-3"]);
  expect(snapshotOf(store)).toBe(snapshot);
});

test("rejects a snapshot with an event outside its group", () => {
  const snapshot = Buffer.from(snapshotWith(',"groupFrom":1,"groupThrough":2'));
  expect(() => new Store({ now: () => 0n }).recover(snapshot)).toThrow("outside its group");
});
