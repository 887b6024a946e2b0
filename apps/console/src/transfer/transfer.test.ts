import { afterEach, expect, test, vi } from "vitest";
import { EntryError, formatEntry, parseEntries, textInFile, type Entry } from "./entries.ts";
import type { EventNode } from "../live/messages.ts";
import { planImport } from "./plan.ts";
import { executeImport, exportTree, readTree } from "./transfer.ts";

afterEach(() => void vi.unstubAllGlobals());

const INDEXES = { createdIndex: 1, modifiedIndex: 7 };
const file = (key: string, value: string): EventNode[] => [{ key, value, ...INDEXES }];
const directory = (key: string, ...nodes: EventNode[][]): EventNode[] => [
  { key, dir: true, ...INDEXES },
  ...nodes.flat(),
];

/** Serves the directory `/d` and the lease `own`. */
function serve(nodes: readonly object[], end: readonly object[] = [{ end: true, more: false }]): void {
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", async (url: string) => {
    expect(url).not.toContain("stale");
    if (url.includes("/kv/leases/own")) return Response.json({ remaining: 9 });
    if (url.includes("/kv/leases/"))
      return Response.json({ errorCode: 601, message: "Lease not found" }, { status: 404 });
    return new Response(
      [{ index: 7 }, ...directory("/d"), ...nodes, ...end]
        .map((line) => `${JSON.stringify(line)}\n`)
        .join(""),
    );
  });
}

const ENTRIES: readonly Entry[] = [
  { key: "", value: null, ttl: null },
  { key: "/a", value: "1\n2", ttl: 60 },
  { key: "/d", value: null, ttl: null },
  { key: "/d/x", value: "", ttl: null },
];

test("entries round-trip through the file format", () => {
  expect(parseEntries(`${ENTRIES.map(formatEntry).join("\r\n")}\n\n`)).toEqual(ENTRIES);
});

test("accepts the password prompt and negative TTLs in older exports", () => {
  const lines = 'Password: \n{"key":"/over","value":"1","ttl":-9}\n';

  expect(parseEntries(lines)).toEqual([{ key: "/over", value: "1", ttl: 1 }]);
});

test("decodes UTF-8 and rejects other encodings", () => {
  const line = '{"key":"/a","value":"Grüße"}';
  const units = Array.from(`\ufeff${line}`, (character) => character.charCodeAt(0));
  const utf16 = new Uint8Array(units.flatMap((unit) => [unit & 0xff, unit >> 8]));
  const latin1 = Uint8Array.from(line, (character) => character.charCodeAt(0));

  expect(textInFile(new TextEncoder().encode(`\ufeff${line}`))).toBe(line);
  expect(() => textInFile(utf16)).toThrow(EntryError);
  expect(() => textInFile(latin1)).toThrow(EntryError);
});

test("normalizes extra slashes like kvctl import", () => {
  const lines = '{"key":"//a//b/","value":"1"}\n{"key":"/","dir":true}\n';

  expect(parseEntries(lines).map(({ key }) => key)).toEqual(["/a/b", ""]);
});

test("uses the last line for a duplicate key", () => {
  const lines = '{"key":"/a","value":"old"}\n{"key":"/b","value":"1"}\n{"key":"/a","value":"new"}\n';

  expect(parseEntries(lines).map(({ value }) => value)).toEqual(["new", "1"]);
});

test("exports an expired but still listed key with a TTL of 1", async () => {
  const over = { expiration: "2020-01-01T00:00:00Z", value: "1", ...INDEXES };
  const nodes = [
    { key: "/d/now", ...over },
    { key: "/d/long", ttl: -300, ...over },
    { key: "/d/stays", value: "1", ...INDEXES },
  ];
  serve(nodes);

  const { text } = await exportTree("/d");

  expect(parseEntries(text).map(({ key, ttl }) => [key, ttl])).toEqual([
    ["", null],
    ["/now", 1],
    ["/long", 1],
    ["/stays", null],
  ]);
});

test.each([
  "[]",
  "1",
  "{",
  '{"key":"a","value":"1"}',
  '{"key":"/../a","value":"1"}',
  '{"key":"/a"}',
  '{"key":"/a","value":"1","ttl":0}',
])("rejects %s and reports its line number", (line) => {
  expect(() => parseEntries(`{"key":"/a","value":"1"}\n${line}`)).toThrow(
    new EntryError("Line 2 is not a valid export entry."),
  );
});

test("reports the permission that an export needs", async () => {
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", async () => Response.json({ errorCode: 110, message: "refused" }, { status: 401 }));

  await expect(exportTree("")).rejects.toThrow("This requires read permission on every key under /.");
});

test("exports exact bytes, and gives leased keys a TTL", async () => {
  const nodes = [
    { keyBase64: btoa("/d/\xff"), valueBase64: "/wA=" },
    { key: "/d/a", value: "1", lease: "own" },
    { key: "/d/b", value: "1", lease: "other" },
  ];
  serve(nodes);
  const { text, unknownLeases } = await exportTree("/d");

  expect(parseEntries(text).slice(1)).toEqual([
    { key: "/\udcff", value: Uint8Array.of(0xff, 0), ttl: null },
    { key: "/a", value: "1", ttl: 9 },
    { key: "/b", value: "1", ttl: 1 },
  ]);
  expect(unknownLeases).toBe(1);
  expect(planImport(parseEntries(text), "/d", await readTree("/d"))).toMatchObject({
    steps: [],
    sameCount: 4,
  });

  serve(nodes, []);
  await expect(exportTree("/d")).rejects.toThrow("sent an incomplete listing");
});

test("imports no key of a lock or claim, but keeps similar data", () => {
  const id = "0b0e3f8c-5d3a-4f6e-9c1b-7a2d4e6f8a90";
  const owned = [
    { key: "/job/00000000000000000007", value: `${id}/host`, ttl: 9 },
    { key: "/leased/00000000000000000008", value: `${id}/`, ttl: null },
    { key: "/q/claims/009", value: id, ttl: 9 },
  ];
  const data = [
    { key: "/users/42", value: `${id}/avatar.png`, ttl: null },
    { key: "/q/items/00000000000000000009", value: `${id}/upload.png`, ttl: null },
    { key: "/insurance/claims/1", value: id, ttl: null },
    { key: "/sessions/1", value: id, ttl: 9 },
  ];

  expect(planImport([...owned, ...data], "", [])).toMatchObject({
    owned: owned.map(({ key }) => key),
    steps: data.map((entry) => ({ entry })),
  });
});

test("classifies entries as new, changed, unchanged or conflicting", () => {
  const tree = directory(
    "/t",
    file("/t/a", "0"),
    directory("/t/d", file("/t/d/x", "")),
    file("/t/other", "stays"),
  );

  expect(planImport(ENTRIES, "/t", tree)).toEqual({
    steps: [{ key: "/t/a", entry: ENTRIES[1], now: { index: 7, value: "0" } }],
    sameCount: 3,
    clashes: [],
    owned: [],
  });
  expect(planImport(ENTRIES, "/n", []).steps.map(({ key, now }) => [key, now])).toEqual(
    ["/n", "/n/a", "/n/d", "/n/d/x"].map((key) => [key, null]),
  );
  expect(planImport(ENTRIES, "/t", directory("/t", file("/t/d", ""), directory("/t/a"))).clashes).toEqual([
    "/t/a",
    "/t/d",
  ]);
  expect(planImport([{ key: "", value: null, ttl: null }], "", []).steps).toEqual([]);
});

test("skips entries under an existing value and imports the rest", () => {
  const entries = ["/d", "/d/sub", "/d/sub/x", "/d2", "/z"].map((key) => ({ key, value: "1", ttl: null }));
  const { steps, clashes } = planImport(entries, "/t", directory("/t", file("/t/d", "1")));

  expect(clashes).toEqual(["/t/d"]);
  expect(steps.map(({ key }) => key)).toEqual(["/t/d2", "/t/z"]);
});

test("a cancelled import stops writing", async () => {
  const entries = Array.from({ length: 50 }, (_, at) => ({ key: `/${at}`, value: "new", ttl: null }));
  const cancelling = new AbortController();
  let writes = 0;
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", async () => {
    if (++writes === 10) cancelling.abort();
    return Response.json({ action: "set", node: INDEXES });
  });

  await executeImport(planImport(entries, "", []).steps, () => undefined, cancelling.signal);
  expect(writes).toBeLessThan(20);
});

test("an import lists conflicts in the order of the file, whichever response arrives first", async () => {
  const entries = ["/a", "/b"].map((key) => ({ key, value: "mine", ttl: null }));
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", async (url: string, { method }: { method: string }) => {
    if (method === "POST") return Response.json({ ok: true, index: 9, reads: [null], writes: [] });
    if (url.endsWith("/a")) await new Promise((resolve) => setTimeout(resolve, 20));
    return Response.json({ errorCode: 105, message: "Key already exists" }, { status: 412 });
  });

  const { steps } = planImport(entries, "", []);
  expect(await executeImport(steps, () => undefined, new AbortController().signal)).toEqual(steps);
});

test("a failed import stops and resumes on retry", async () => {
  const entries = Array.from({ length: 50 }, (_, at) => ({ key: `/${at}`, value: `v${at}`, ttl: null }));
  const { steps } = planImport(entries, "", []);
  const stored = new Map([["/7", "theirs"]]);
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", async (url: string, { method, body }: { method: string; body: string }) => {
    if (method === "GET") return Response.json({});
    const key =
      method === "POST" ? JSON.parse(body).reads[0].key : new URL(url).pathname.slice("/v2/keys".length);
    const node = { key, value: stored.get(key), ...INDEXES };
    if (method === "POST") return Response.json({ ok: true, index: 9, reads: [node], writes: [] });
    if (stored.has(key))
      return Response.json({ errorCode: 105, message: "Key already exists" }, { status: 412 });
    stored.set(key, new URLSearchParams(body).get("value") ?? "");
    if (key === "/20") throw new TypeError("the answer is lost");
    return Response.json({ action: "set", node });
  });
  const done = new Set<string>();
  const resume = async (): Promise<readonly string[]> => {
    const left = await executeImport(
      steps.filter(({ key }) => !done.has(key)),
      ({ key }) => done.add(key),
      new AbortController().signal,
    );
    return left.map(({ key }) => key);
  };

  await expect(resume()).rejects.toThrow("the server is not responding");
  await new Promise((resolve) => setTimeout(resolve));
  expect(stored.size).toBeLessThan(30);

  expect(await resume()).toEqual(["/7"]);
  expect(stored.size).toBe(50);
  expect(done.size).toBe(49);
});
