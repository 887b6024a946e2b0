// Tests the selected key's state against a stubbed fetch.

import { afterEach, expect, test, vi } from "vitest";
import { me } from "../session/me.ts";
import { directoriesListener, directory, forgetDirectories, openDirectory } from "./directories.ts";
import { refresh, show, shown, shownListener } from "./shown.ts";

const baseUser = {
  kind: "user",
  name: "bob",
  isRoot: false,
  write: [],
  isReadOnly: false,
  isGateway: false,
  index: 1,
} as const;
const set = (key: string, modifiedIndex: number) => ({
  action: "set",
  node: { key, value: "1", modifiedIndex, createdIndex: modifiedIndex },
});

afterEach(() => {
  forgetDirectories("");
  vi.unstubAllGlobals();
});

test.each([
  ["/config/*", "/config", "directory"],
  ["/config/*", "/config/web", "value"],
  ["/config/web", "/config/web", "value"],
  ["/config/web", "/config", "directory"],
  ["/config/*", "/secret", "problem"],
  ["/config/web*", "/config/web", "value"],
])("with read permission on %s, opening %s shows a %s", async (pattern, key, kind) => {
  const isAllowed = (requested: string) =>
    pattern.endsWith("*") ? requested.startsWith(pattern.slice(0, -1)) : requested === pattern;
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", async (url: string, { body }: { body: string }) => {
    const listed = /\/names(\/.*)$/.exec(url)?.[1];
    const requested: string = listed ?? JSON.parse(body).reads[0].key;
    if (!isAllowed(requested)) return Response.json({ errorCode: 110, message: "refused" }, { status: 401 });
    const names = requested.startsWith("/config/web") ? null : ["web"];
    if (listed !== undefined) return Response.json({ index: 1, names, beginnings: null });
    return Response.json({ ok: true, index: 1, reads: [set(requested, 1).node], writes: [] });
  });
  me.value = { ...baseUser, read: [pattern] };
  openDirectory("/config");
  await expect.poll(() => directory("/config")?.isLoading).not.toBe(true);

  show(key);
  await refresh();

  expect(shown.value).toMatchObject({ kind, key });
});

test("events during a directory load do not leak into other directories", () => {
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", () => new Promise(() => {}));
  me.value = { ...baseUser, read: ["/*"] };
  openDirectory("/a");
  directoriesListener.changed([set("/a/x", 2)]);
  openDirectory("/b");

  expect([directory("/a")?.names.count, directory("/b")?.names.count]).toEqual([1, 0]);
});

test("drops value previews when a directory grows large", async () => {
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", async () => Response.json({ index: 1, names: [], beginnings: [] }));
  me.value = { ...baseUser, read: ["/*"] };
  openDirectory("/a");
  await expect.poll(() => directory("/a")?.isLoading).toBe(false);
  const events = Array.from({ length: 201 }, (_, i) => set(`/a/${i}`, i + 2));

  directoriesListener.changed(events.slice(0, 200));
  expect(directory("/a")?.beginnings?.size).toBe(200);
  directoriesListener.changed(events.slice(200));
  expect([directory("/a")?.beginnings, directory("/a")?.names.count]).toEqual([null, 201]);
});

test("shows a directory again after it is deleted and recreated", async () => {
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", async () => Response.json({ index: 9, names: ["x"], beginnings: ["1"] }));
  me.value = { ...baseUser, read: ["/*"] };
  const removal = { action: "delete", node: { key: "/again", dir: true, modifiedIndex: 2, createdIndex: 1 } };
  show("/again");
  await refresh();

  shownListener.changed([removal]);
  expect(shown.value.kind).toBe("missing");
  shownListener.changed([set("/again/x", 3)]);
  await expect.poll(() => shown.value.kind).toBe("directory");

  shownListener.changed([removal, set("/again/x", 4)]);
  await expect.poll(() => shown.value.kind).toBe("directory");
});
