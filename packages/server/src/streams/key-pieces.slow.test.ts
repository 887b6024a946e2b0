// Checks that the routes that stream keys in pieces print a long key as they would print it whole.

import { textToBytes } from "@kv/store";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { leaseChunks } from "../http/kv/lease-body.ts";
import { Fixture } from "../../test/support/http/local-reads.ts";
import { bodyOf } from "../../test/support/http/fake-request.ts";
import { CHUNK_UNITS, nodeParts, PART_UNITS } from "./chunks.ts";
import { nodeJson } from "./node-json.ts";
import { walkNodes } from "./node-walk.ts";

const ALL = { after: null, count: Infinity, lazy: true };

/** Text whose length is near the part size, with escapes, a surrogate pair or an invalid byte. */
const texts = fc
  .tuple(
    fc.constantFrom("", "", '"', "😀", "\udcff"),
    fc.constantFrom(1, PART_UNITS - 5, PART_UNITS - 1, 2 * PART_UNITS),
    fc.constantFrom("", "", "-", "😀"),
  )
  .map(([start, units, end]) => start.padEnd(units, "k") + end);

/** Paths of files that cannot conflict, because only a directory's name ends with "d". */
const paths = fc.uniqueArray(
  fc
    .tuple(fc.array(texts, { maxLength: 2 }), texts)
    .map(([directories, name]) => `/${[...directories.map((each) => `${each}d`), name].join("/")}`),
  { minLength: 1, maxLength: 4 },
);

const base64Of = (key: string): string => Buffer.from(textToBytes(key)).toString("base64");

const sameItems = (actual: readonly unknown[], expected: readonly unknown[]): void =>
  expect(actual.map((item) => JSON.stringify(item)).toSorted()).toEqual(
    expected.map((item) => JSON.stringify(item)).toSorted(),
  );

test("serializes a walked node in parts as it does whole", async () => {
  const property = fc.property(paths, texts, (keys, value) => {
    const fixture = new Fixture();
    for (const key of keys) fixture.set(`/1${key}`, value);
    const read = fixture.server.store.read("/1", { recursive: true, sorted: true }, ALL);
    const nodes = [...walkNodes(read)].filter((node) => node !== null);
    for (const node of nodes) expect([...nodeParts(node)].join("")).toBe(nodeJson(node));
    const files = nodes.filter(({ dir }) => !dir).map(({ key }) => key.slice(2));
    sameItems(files, keys);
  });
  await fc.assert(property, { seed: 1, numRuns: 40 });
});

test("does not split a deep key into a part for each name", () => {
  const key = "/directory".repeat(900);
  const read = new Fixture([key]).server.store.read("/1", { recursive: true, sorted: true }, ALL);
  const parts = [...nodeParts([...walkNodes(read)].findLast((node) => node !== null)!)];
  expect(JSON.parse(parts.join("")).key).toBe(key);
  expect(parts.length).toBeLessThan(20);
});

test("prints long keys in listings, targets, Consul's keys and the console's results", async () => {
  const property = fc.property(paths, async (keys) => {
    const fixture = new Fixture();
    for (const key of keys) fixture.set(`/1${key}`, "host:80");
    // This value makes the directory too large to be copied in one step.
    fixture.set("/1/large", "v".repeat(5 * CHUNK_UNITS));
    const get = async (url: string) => JSON.parse(await bodyOf(await fixture.get(url)));
    const wellFormed = keys.map((key) => key.toWellFormed());
    const tops = [...new Set([...keys, "/large"].map((key) => /^\/([^/]+\/?)/.exec(key)![1]!))];

    const lines = await fixture.lines("/kv/list/?recursive=true&after=/%20");
    sameItems(
      lines.filter(({ value }) => value === "host:80").map(({ key, keyBase64 }) => key ?? keyBase64),
      keys.map((key) => (key.isWellFormed() ? key : base64Of(key))),
    );
    sameItems(
      await get("/kv/targets/"),
      wellFormed.map((key) => ({
        targets: ["host:80"],
        labels: { __meta_kv_key: key, __meta_kv_parent: key.split("/").at(-2) },
      })),
    );
    const entries: { Key: string }[] = await get("/v1/kv/?recurse");
    sameItems(
      entries.map(({ Key }) => `/${Key}`),
      [...wellFormed, "/large"],
    );
    sameItems(
      await get("/v1/kv/?keys&separator=/"),
      tops.map((name) => name.toWellFormed()),
    );
    sameItems((await get("/ui/api/names/")).names, tops);
    const { hits }: { hits: { key: string }[] } = await get("/ui/api/find/?text=host");
    sameItems(
      hits.map(({ key }) => key),
      keys,
    );
  });
  await fc.assert(property, { seed: 1, numRuns: 15 });
});

test("applies a guest's permissions and Consul's prefix to a long key", async () => {
  const long = "k".repeat(2 * PART_UNITS);
  const fixture = new Fixture([`/a/${long}`, `/a2/${long}1`, `/a2/${long}2`, `/b/${long}`]);
  fixture.allowGuests(["/a/*", `/a2/${long}2`, "/b/*"]);
  const keys = JSON.parse(await bodyOf(await fixture.get("/v1/kv/a?keys")));
  expect(keys).toEqual([`a/${long}`, `a2/${long}2`]);
});

test("prints a long prefix that ends at Consul's separator once", async () => {
  const long = "k".repeat(2 * PART_UNITS);
  const fixture = new Fixture([`/${long}/a`, `/${long}/b`, `/${long}2/a`]);
  const keys = JSON.parse(await bodyOf(await fixture.get("/v1/kv/?keys&separator=/")));
  expect(keys).toEqual([`${long}/`, `${long}2/`]);
});

test("prints the long keys of a lease", async () => {
  const property = fc.property(paths, async (keys) => {
    let text = "";
    for (const chunk of leaseChunks(
      { id: "1" },
      keys.map((key) => `/1${key}`),
    ))
      text += chunk;
    const { keys: printed, keysBase64 = [] } = JSON.parse(text);
    expect(printed).toEqual(keys.filter((key) => key.isWellFormed()));
    expect(keysBase64).toEqual(keys.filter((key) => !key.isWellFormed()).map(base64Of));
  });
  await fc.assert(property, { seed: 1, numRuns: 40 });
});
