import { newRequest, type Request } from "@kv/server";
import { afterEach, expect, test } from "vitest";
import type { WatchEvent } from "../etcd/messages.ts";
import { Layout } from "../layout.ts";
import { Mirror } from "../cache/mirror.ts";
import { Planner } from "./txn-planner.ts";
import { RevisionWaiter } from "../cache/revision-waiter.ts";

const POST: Request = { ...newRequest("POST", "/1/queue"), val: "job" };

const revisions = new RevisionWaiter(1_000);
afterEach(() => revisions.stop());

function put(name: string, revision: number): WatchEvent {
  const [key, value] = [Buffer.from(name), Buffer.from("job")];
  return { isDelete: false, kv: { key, value, createRevision: revision, modRevision: revision, lease: 0n } };
}

test("checks a single key to confirm that an implicit directory exists", () => {
  const layout = new Layout("");
  const mirror = new Mirror(layout, revisions, () => 0n);
  mirror.apply(5, [put("/queue/deep/a", 5)]);
  mirror.apply(6, [put("/queue/deep/b", 6)]);

  const planner = new Planner(mirror, layout);
  const { rejection, compares } = planner.plan({ ...POST, method: "PUT" }, 0n, 6);

  expect(rejection?.message).toBe("Not a file");
  const key = layout.file("/1/queue/deep/a");
  expect(compares).toStrictEqual([{ key, end: null, target: "create", result: ">", revision: 0 }]);
});

test("allows writes to a directory that hides a v3 key of the same name", () => {
  const layout = new Layout("");
  const mirror = new Mirror(layout, revisions, () => 0n);
  mirror.apply(5, [put("/queue/a", 5)]);
  mirror.apply(6, [put("/queue", 6)]);

  const { compares } = new Planner(mirror, layout).plan(
    { ...POST, method: "PUT", path: "/1/queue/b" },
    0n,
    6,
  );

  expect(compares.map(({ key }) => Buffer.from(key).toString())).not.toContain("/queue");
});

test("deletes a directory's POST order keys with it", () => {
  const layout = new Layout("");
  const mirror = new Mirror(layout, revisions, () => 0n);
  mirror.apply(5, [put("/queue/00000000000000000005", 5)]);

  const request = { ...POST, method: "DELETE", dir: true, recursive: true } as const;
  const { changes } = new Planner(mirror, layout).plan(request, 0n, 5);

  const keys = changes.map(({ key }) => Buffer.from(key).toString());
  expect(keys).toContain(".kvd/post/queue");
  expect(keys).toContain(".kvd/post/queue/");
});

test("orders POST keys at a cost independent of the directory's size", () => {
  const layout = new Layout("");
  const mirror = new Mirror(layout, revisions, () => 0n);
  mirror.apply(5, [put("/queue/00000000000000000005", 5)]);

  const { compares, changes } = new Planner(mirror, layout).plan(POST, 0n, 5);

  // etcd compares a non-empty range key by key.
  const ranges = compares.filter(({ end }) => end !== null).map(({ key }) => Buffer.from(key).toString());
  expect(ranges.filter((key) => !key.includes("00000000000000000006"))).toStrictEqual([]);
  const order = layout.order("/1/queue");
  expect(compares).toContainEqual({ key: order, end: null, target: "mod", result: "<", revision: 6 });
  expect(changes.map(({ key }) => Buffer.from(key).toString())).toContain(Buffer.from(order).toString());
});

test("ignores invalid v2 keys and keeps them when their directory is deleted as empty", () => {
  const layout = new Layout("");
  const mirror = new Mirror(layout, revisions, () => 0n);
  mirror.apply(5, [put("/routes/", 5)]);
  mirror.apply(6, [put(".kvd/d/locks/", 6)]);
  mirror.apply(7, [put("/locks//1", 7)]);
  const planner = new Planner(mirror, layout);

  const creation = planner.plan({ ...POST, method: "PUT", path: "/1/routes" }, 0n, 7);
  const removal = planner.plan({ ...POST, method: "DELETE", path: "/1/locks", val: "", dir: true }, 0n, 7);

  const unchanged = { target: "mod", result: "<", revision: 8 };
  expect(creation.compares).toContainEqual({ ...layout.filesBelow("/1/routes"), ...unchanged });
  expect(removal.compares).toContainEqual({ ...layout.filesBelow("/1/locks"), ...unchanged });
  expect(removal.changes.map(({ key }) => Buffer.from(key).toString())).not.toContain("/locks/");
});

test.each([
  ["", "/other"],
  [", even with an invalid v2 key present", "/locks//1"],
])("confirms in etcd that a directory is missing, in case of a restore%s", (_where, other) => {
  const layout = new Layout("");
  const mirror = new Mirror(layout, revisions, () => 0n);
  mirror.apply(1_000, [put(other, 1_000)]);

  const { rejection, compares } = new Planner(mirror, layout).plan(
    { ...POST, method: "DELETE", path: "/1/prod", dir: true, recursive: true },
    0n,
    1_000,
  );

  expect(rejection?.message).toBe("Key not found");
  const empty = { target: "create", result: "=", revision: 0 };
  expect(compares).toContainEqual({ ...layout.directoriesFrom("/1/prod"), ...empty });
});
