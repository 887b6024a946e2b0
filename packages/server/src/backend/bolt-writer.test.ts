import { expect, test } from "vitest";
import { PageType } from "./bolt-format.ts";
import { measureBolt, writeBolt, type BoltRecord } from "./bolt-writer.ts";

test("gives branch pages equal shares of their children, so that no page lacks a sibling", () => {
  // Each value fills a leaf, and a branch has at most 120 children.
  const value = Buffer.alloc(40_000);
  const records = Array.from({ length: 121 }, (_, n): BoltRecord => [Buffer.of(n), value]);
  const buckets = { key: () => records };
  const measuring = measureBolt(buckets);
  let step = measuring.next();
  while (step.done !== true) step = measuring.next();

  const childCounts: number[] = [];
  for (const page of writeBolt(buckets, step.value))
    if (page.readUInt16LE(8) === PageType.Branch) childCounts.push(page.readUInt16LE(10));

  expect(childCounts).toEqual([60, 61, 2]);
});
