import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import type { RangeRequest, RangeResponse } from "../etcd/messages.ts";
import { Layout } from "../layout.ts";
import { pagesOf } from "./load.ts";
import { PageSize } from "./page-size.ts";

const KEY_COUNT = 30_000;
const PAGE_KEYS = 100;

const hash = (i: number): string => createHash("md5").update(String(i)).digest("hex");
const padded = (i: number): string => String(i).padStart(20, "0");

test.each<[string, (i: number) => string]>([
  ["numbered directories", (i) => `/big/d${i % 100}/k${i}`],
  ["one in-order queue", (i) => `/queue/${padded(i)}`],
  ["random names", (i) => `/sessions/${hash(i)}`],
  ["long prefixes in many directories", (i) => `/${hash(i % 150)}/services/instances/${padded(i)}`],
  ["directories of very different sizes", (i) => `/${"a".repeat(Math.clz32(i))}/${i}`],
  ["binary names", (i) => `/${String.fromCharCode(i % 256, 255, i >> 8)}${"\0".repeat(i % 3)}`],
])("reads each key once, at a linear cost to etcd: %s", async (_name, keyOf) => {
  const keys = Array.from({ length: KEY_COUNT }, (_, i) => keyOf(i)).toSorted();
  const positionOf = (bytes: Uint8Array): number => {
    const key = Buffer.from(bytes).toString("latin1");
    let [low, high] = [0, keys.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((keys[middle] ?? "") < key) low = middle + 1;
      else high = middle;
    }
    return low;
  };
  let [walkedKeys, requests] = [0, 0];
  const range = async ({ key, end }: RangeRequest): Promise<RangeResponse> => {
    const start = positionOf(key);
    const count = positionOf(end ?? key) - start;
    walkedKeys += count;
    requests++;
    const kvs = keys.slice(start, start + Math.min(count, PAGE_KEYS)).map((name) => {
      const bytes = Buffer.from(name, "latin1");
      return { key: bytes, value: bytes, createRevision: 1, modRevision: 1, lease: 0n };
    });
    return { header: { revision: 1, raftTerm: 1 }, kvs, more: count > kvs.length, count };
  };

  const read: string[] = [];
  for await (const page of pagesOf({ range }, new Layout("").all, 1, new PageSize()))
    for (const { key } of page) read.push(key.toString("latin1"));

  expect(read.join()).toBe(keys.join());
  // Unbounded pages would walk each key 150 times.
  expect(walkedKeys / KEY_COUNT).toBeLessThan(20);
  expect(requests).toBeLessThan((3 * KEY_COUNT) / PAGE_KEYS);
});
