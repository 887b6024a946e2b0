import { Store, textToBytes } from "@kv/store";
import { rawFormOf, RawValue } from "@kv/store/internal";
import { expect, test, vi } from "vitest";
import { limitChangeLog, withDefaults } from "../config/config.ts";
import { newRequest } from "../entries/v2/request.ts";
import { TestApi } from "../../test/support/http/api.ts";
import { bodyOf, fakeRequest } from "../../test/support/http/fake-request.ts";

const PATTERN = '\udcff"é€😀\udc80\n';
const FILES = { short: PATTERN.repeat(30), long: PATTERN.repeat(3_000), huge: PATTERN.repeat(40_000) };

/** Writes each file twice, so that events have a previous value. */
async function started(level: 0 | 3): Promise<TestApi> {
  const api = await TestApi.start(level);
  for (const [name, val] of [...Object.entries(FILES), ...Object.entries(FILES)])
    await api.server.do({ ...newRequest("PUT", `/1/d/${name}`), val });
  return api;
}

async function bytesAt({ handler }: TestApi, url: string): Promise<Buffer> {
  const { status, body } = await handler(fakeRequest("GET", url));
  expect(status).toBe(200);
  const chunks: Buffer[] = [];
  for await (const chunk of typeof body === "string" || body instanceof Uint8Array ? [body] : (body ?? []))
    chunks.push(Buffer.from(chunk));
  return Buffer.concat(chunks);
}

test.each([
  ...Object.keys(FILES).flatMap((name) => [`/v2/keys/d/${name}`, `/kv/raw/d/${name}`, `/v1/kv/d/${name}`]),
  "/v2/keys/d?recursive=true&sorted=true",
  "/v2/keys/d/huge?wait=true&waitIndex=1",
  "/kv/list/d?recursive=true",
  "/kv/history/d?recursive=true",
])("GET %s responds as at level 0, and never holds the whole text of a huge value", async (url) => {
  await using before = await started(0);
  await using api = await started(3);
  using toText = vi.spyOn(RawValue.prototype, "toString");
  const [expected, actual] = [await bytesAt(before, url), await bytesAt(api, url)].map((bytes) =>
    bytes.toString("latin1").replaceAll(/"\w*(time|clusterId)\w*":"?[\w:.-]+/gi, ""),
  );

  expect(actual === expected).toBe(true);
  expect(toText.mock.contexts.map((value) => (value as RawValue).length)).not.toContain(FILES.huge.length);
  for (const [name, value] of Object.entries(FILES))
    expect(api.server.localState.store.peekNode(`/1/d/${name}`)?.stored).toMatchObject({
      content: Buffer.from(textToBytes(value)).toString("latin1"),
    });
});

test.each([
  [0, "application/x-ndjson"],
  [4, "application/octet-stream"],
] as const)("a backup of level %i is served as %s", async (level, type) => {
  await using api = await TestApi.start(level);
  const response = await api.handler(fakeRequest("GET", "/kv/backup?record=false"));
  const text = bodyOf(response);
  await api.advance(500);

  expect(response.headers).toContainEqual(["Content-Type", type]);
  expect((await text).includes('{"CurrentVersion":"kv4-raw"')).toBe(level === 4);
});

test.each([
  ["binary", "\udcff"],
  ["text", "v"],
])("at level 3, the default history covers 12,000 overwrites with 4 KB of %s", (_kind, character) => {
  const covered = [undefined, 32 * 2 ** 20].map((watchHistoryBytes) => {
    const store = new Store({ namespaces: ["/1"], now: () => 0n });
    const options = { name: "a", dataDir: "a", advertiseClientUrls: [] };
    store.changes.favorSmallEvents();
    limitChangeLog(store, withDefaults(watchHistoryBytes ? { ...options, watchHistoryBytes } : options));
    store.featureLevel = 3;
    const value = rawFormOf(character.repeat(4_096));
    for (let at = 0; at < 16_000; at++) {
      const key = `/registry/secrets/default/object-${at % 2_000}`;
      const requestPut = { key, value, lease: null, prevKv: false, ignoreValue: false, ignoreLease: false };
      store.flat.apply(
        { compare: [], success: [{ requestPut }], failure: [] },
        { mayAttach: () => true, wantsResults: false },
      );
    }
    return store.index - Math.max(store.changes.startIndex - 1, store.changes.droppedThrough);
  });

  expect(covered[0]).toBeGreaterThanOrEqual(12_000);
  expect(covered[1]).toBeLessThan(12_000);
});
