import { newRequest, type Request } from "@kv/server";
import { afterEach, expect, test } from "vitest";
import type { WatchEvent } from "./etcd/messages.ts";
import { Layout } from "./layout.ts";
import { Mirror } from "./mirror.ts";
import { Planner } from "./plan.ts";
import { Progress } from "./progress.ts";

const POST: Request = { ...newRequest("POST", "/1/queue"), val: "job" };

const progress = new Progress(1_000);
afterEach(() => progress.stop());

function put(name: string, revision: number): WatchEvent {
  const [key, value] = [Buffer.from(name), Buffer.from("job")];
  return { isDelete: false, kv: { key, value, createRevision: revision, modRevision: revision, lease: 0n } };
}

test("that a directory of v3 software is there is proved by one thing in it", () => {
  const layout = new Layout("");
  const mirror = new Mirror(layout, progress, () => 0n);
  mirror.apply(5, [put("/queue/deep/a", 5)]);
  mirror.apply(6, [put("/queue/deep/b", 6)]);

  const planner = new Planner(mirror, layout);
  const { refusal, compares } = planner.plan({ ...POST, method: "PUT" }, 0n, 6);

  expect(refusal?.message).toBe("Not a file");
  const key = layout.file("/1/queue/deep/a");
  expect(compares).toStrictEqual([{ key, end: null, target: "create", result: ">", revision: 0 }]);
});

test("a directory can be written to although v3 software has a key of its name", () => {
  const layout = new Layout("");
  const mirror = new Mirror(layout, progress, () => 0n);
  mirror.apply(5, [put("/queue/a", 5)]);
  mirror.apply(6, [put("/queue", 6)]);

  const { compares } = new Planner(mirror, layout).plan(
    { ...POST, method: "PUT", path: "/1/queue/b" },
    0n,
    6,
  );

  expect(compares.map(({ key }) => Buffer.from(key).toString())).not.toContain("/queue");
});

test("what POST has written for a directory goes with it", () => {
  const layout = new Layout("");
  const mirror = new Mirror(layout, progress, () => 0n);
  mirror.apply(5, [put("/queue/00000000000000000005", 5)]);

  const request = { ...POST, method: "DELETE", dir: true, recursive: true } as const;
  const { changes } = new Planner(mirror, layout).plan(request, 0n, 5);

  const keys = changes.map(({ key }) => Buffer.from(key).toString());
  expect(keys).toContain(".kvd/post/queue");
  expect(keys).toContain(".kvd/post/queue/");
});

test("a key in order costs etcd the same, however many are in the directory, and comes after all that POST has made", () => {
  const layout = new Layout("");
  const mirror = new Mirror(layout, progress, () => 0n);
  mirror.apply(5, [put("/queue/00000000000000000005", 5)]);

  const { compares, changes } = new Planner(mirror, layout).plan(POST, 0n, 5);

  // A range is looked at key by key, unless it is empty.
  const ranges = compares.filter(({ end }) => end !== null).map(({ key }) => Buffer.from(key).toString());
  expect(ranges.filter((key) => !key.includes("00000000000000000006"))).toStrictEqual([]);
  const order = layout.order("/1/queue");
  expect(compares).toContainEqual({ key: order, end: null, target: "mod", result: "<", revision: 6 });
  expect(changes.map(({ key }) => Buffer.from(key).toString())).toContain(Buffer.from(order).toString());
});

test("keys for which v2 has no name are in nobody's way, and stay when their directory is removed as an empty one", () => {
  const layout = new Layout("");
  const mirror = new Mirror(layout, progress, () => 0n);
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
  [", also beside a lock of v3 software", "/locks//1"],
])("what came back with a snapshot is not taken for nothing until it is read%s", (_where, other) => {
  const layout = new Layout("");
  const mirror = new Mirror(layout, progress, () => 0n);
  mirror.apply(1_000, [put(other, 1_000)]);

  const { refusal, compares } = new Planner(mirror, layout).plan(
    { ...POST, method: "DELETE", path: "/1/prod", dir: true, recursive: true },
    0n,
    1_000,
  );

  expect(refusal?.message).toBe("Key not found");
  const empty = { target: "create", result: "=", revision: 0 };
  expect(compares).toContainEqual({ ...layout.directoriesFrom("/1/prod"), ...empty });
});
