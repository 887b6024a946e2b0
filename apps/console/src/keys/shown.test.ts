// Tests the selected key's state against a stubbed fetch.

import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { deliver, restartViews } from "../live/view.ts";
import { me } from "../session/me.ts";
import { directory, keepDirectories } from "./directories.ts";
import { refresh, show, shown } from "./shown.ts";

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

const removal = (modifiedIndex: number) => ({
  action: "delete",
  node: { key: "/a", dir: true, modifiedIndex, createdIndex: 1 },
});

beforeEach(() => {
  vi.stubGlobal("document", { hidden: false });
  restartViews(0);
});
afterEach(() => {
  keepDirectories(new Set());
  show("");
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
    const node = names === null ? set(requested, 1).node : { key: "/config", dir: true };
    return Response.json({ ok: true, index: 1, reads: [node], writes: [] });
  });
  me.value = { ...baseUser, read: [pattern] };
  keepDirectories(new Set(["/config"]));
  await expect.poll(() => directory("/config")?.isLoading).not.toBe(true);

  show(key);
  await refresh();

  expect(shown.value).toMatchObject({ kind, key });
});

/** Opens `/a` on a server that lists `names` at index 1. */
async function openListing(names: readonly string[]): Promise<void> {
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", async (url: string) =>
    Response.json(
      url.includes("/names/")
        ? { index: 1, names, beginnings: names }
        : { ok: true, index: 1, reads: [{ key: "/a", dir: true }], writes: [] },
    ),
  );
  me.value = { ...baseUser, read: ["/*"] };
  keepDirectories(new Set(["/a", "/b"]));
  await expect.poll(() => directory("/b")?.isLoading).toBe(false);
}

test("an event changes only its directory, and a hidden key only creates its parents", async () => {
  await openListing([]);

  deliver([set("/a/x", 2), set("/a/_y", 3), set("/a/z/_y", 4)]);

  expect([directory("/a")?.names.count, directory("/b")?.names.count]).toEqual([2, 0]);
  expect(directory("/a")?.names.isDirectory("z")).toBe(true);
});

test("drops value previews when a directory grows large", async () => {
  await openListing([]);
  const events = Array.from({ length: 201 }, (_, i) => set(`/a/${i}`, i + 2));

  deliver(events.slice(0, 200));
  expect(directory("/a")?.beginnings?.size).toBe(200);
  deliver(events.slice(200));
  expect([directory("/a")?.beginnings, directory("/a")?.names.count]).toEqual([null, 201]);
});

test("shows a directory again after it is deleted and recreated", async () => {
  await openListing(["x"]);
  show("/a");
  await refresh();

  deliver([removal(2)]);
  expect(shown.value.kind).toBe("missing");
  deliver([set("/a/x", 3)]);
  expect(shown.value.kind).toBe("directory");
  deliver([removal(4), set("/a/x", 5)]);
  expect(shown.value.kind).toBe("directory");
});

test.each([
  [1, true],
  [600, false],
])("a read that no longer finds a key with a TTL of %i reports hasExpired: %s", async (ttl, hasExpired) => {
  let node: object | null = { ...set("/brief", 1).node, ttl, expiration: "2030-01-01T00:00:00Z" };
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", async () => Response.json({ ok: true, index: 1, reads: [node], writes: [] }));
  me.value = { ...baseUser, read: ["/*"] };
  show("/brief");
  await expect.poll(() => shown.value.kind).toBe("value");

  node = null;
  await refresh();

  expect(shown.value).toMatchObject({ kind: "missing", hasExpired });
});
