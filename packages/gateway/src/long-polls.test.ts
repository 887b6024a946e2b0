import { StoreImage, type Watcher } from "@kv/store";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import type { WatchEvent } from "./etcd/messages.ts";
import { Layout, NAMESPACES } from "./layout.ts";
import { Mirror } from "./cache/mirror.ts";
import { RevisionWaiter } from "./cache/revision-waiter.ts";

const NO_BYTES = Buffer.alloc(0);

let revisions: RevisionWaiter;
let mirror: Mirror;
beforeEach(() => {
  revisions = new RevisionWaiter(1_000);
  mirror = new Mirror(new Layout(""), revisions, () => 0n);
  mirror.apply(5, [change("/web/1", 5)]);
  mirror.apply(6, [change("/web/2", 6)]);
});
afterEach(() => {
  vi.restoreAllMocks();
  revisions.stop();
});

function change(key: string, revision: number, isDelete = false): WatchEvent {
  const kv = { key: Buffer.from(key), value: NO_BYTES, createRevision: revision, modRevision: revision };
  return { isDelete, kv: { ...kv, lease: 0n } };
}

/** Deletes both keys in one revision, as an expiring lease does. */
function removeAll(revision: number): void {
  mirror.apply(revision, [change("/web/1", revision, true), change("/web/2", revision, true)]);
}

const poll = (path: string, since: number): Watcher =>
  mirror.watch(path, { recursive: true, stream: false, since });
const nextKey = (watcher: Watcher): string | null => watcher.take()?.node.key ?? null;
/** The state of a watcher that ended with an empty response. */
const END = { ended: true, isOver: true, error: null };

test("makes a poller re-read instead of missing events that share a revision", () => {
  const waiting = poll("/1/web", 7);
  removeAll(7);

  expect(nextKey(waiting)).toBeNull();
  expect(waiting).toMatchObject(END);
  expect(() => poll("/1/web", 7)).toThrow(expect.objectContaining({ errorCode: 401 }));
  expect(() => poll("/1/web", 5)).not.toThrow(); // its next event is in an earlier revision
});

test("needs no history for a watch that starts right after a file's last change", () => {
  const image = new StoreImage(20, { namespaces: NAMESPACES });
  image.addFile("/1/lock", { value: "", expiration: null, createdIndex: 8, modifiedIndex: 8 });
  mirror.store.adopt(image);

  const waiting = mirror.watch("/1/lock", { recursive: false, stream: false, since: 9 });
  for (const [path, since] of [
    ["/1/lock", 8],
    ["/1/lock", 10],
    ["/1", 9],
    ["/1/other", 9],
  ] as const)
    expect(() => poll(path, since)).toThrow(expect.objectContaining({ errorCode: 401 }));
  mirror.apply(21, [change("/lock", 21, true)]);

  expect(waiting.take()).toMatchObject({ action: "delete", node: { key: "/1/lock", modifiedIndex: 21 } });
});

test("returns the first event to a client that keeps retrying after error 401", () => {
  removeAll(7);
  const now = performance.now();
  const clock = vi.spyOn(performance, "now").mockReturnValue(now + 10_000);
  expect(() => poll("/1/web", 7)).toThrow(expect.objectContaining({ errorCode: 401 }));
  clock.mockReturnValue(now + 30_000);
  mirror.apply(8, [change("/web/3", 8), change("/web/4", 8)]);

  expect(nextKey(poll("/1/web", 7))).toBe("/1/web/1");
  expect(() => poll("/1/web", 8)).toThrow(expect.objectContaining({ errorCode: 401 }));
});

test("returns error 401 to a client that polls late", () => {
  removeAll(7);
  expect(() => poll("/1/web", 7)).toThrow(expect.objectContaining({ errorCode: 401 }));
  const now = performance.now();
  vi.spyOn(performance, "now").mockReturnValue(now + 60_000);

  expect(() => poll("/1/web", 7)).toThrow(expect.objectContaining({ errorCode: 401 }));
  expect(nextKey(poll("/1/web/2", 7))).toBe("/1/web/2");
});

test("delivers the event if the poll matches one key, a later index or no index", () => {
  const [one, next] = [poll("/1/web/2", 7), poll("/1/web", 0)];
  removeAll(7);
  const later = poll("/1/web", 8);
  mirror.apply(8, [change("/web/3", 8)]);

  expect([one, next, later].map(nextKey)).toStrictEqual(["/1/web/2", "/1/web/1", "/1/web/3"]);
});

test("delivers all events of a revision to a stream", () => {
  const stream = mirror.watch("/1/web", { recursive: true, stream: true, since: 7 });
  removeAll(7);

  expect([nextKey(stream), nextKey(stream)]).toStrictEqual(["/1/web/1", "/1/web/2"]);
});

test("makes a poller re-read if a revision has more events than the history holds", () => {
  const waiting = poll("/1/web", 7);
  mirror.apply(
    7,
    Array.from({ length: 1_001 }, (_, i) => change(`/web/new/${i}`, 7)),
  );

  expect(nextKey(waiting)).toBeNull();
  expect(waiting).toMatchObject(END);
  expect(() => poll("/1/web", 7)).toThrow(expect.objectContaining({ errorCode: 401 }));
});

test("returns error 401 on the next poll after a reload", () => {
  const waiting = poll("/1/web", 7);
  mirror.store.adopt(new StoreImage(50, { namespaces: NAMESPACES }));

  expect(nextKey(waiting)).toBeNull();
  expect(waiting).toMatchObject({ ended: true, error: null });
  expect(() => poll("/1/web", 7)).toThrow(expect.objectContaining({ errorCode: 401 }));
});
