// Tests the simulator of whole members, and replays the seeds with which it has found bugs.

import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { MUTATIONS } from "../sim/mutations.ts";
import { simulate } from "../sim/simulation.ts";

test.each([
  { seed: 20, bug: "a slow probe extended TTLs" },
  { seed: 178, bug: "a member that had not published ignored peers that were added while it was down" },
  { seed: 18_393, bug: "a member could not join if the first peer had an outdated member list" },
])("seed $seed passes: $bug", async ({ seed }) => {
  const { violation } = await simulate({ seed });

  expect(violation).toBeNull();
});

test("a seed always has the same digest, and different seeds have different ones", async () => {
  const digests: string[] = [];
  for (const seed of [1, 2, 7, 39, 39, 7, 2, 1]) digests.push((await simulate({ seed })).digest);

  expect(digests).toStrictEqual(digests.toReversed());
  expect(new Set(digests).size).toBe(4);
});

test("each mutation matches exactly one location in the sources", () => {
  const lost = MUTATIONS.flatMap(({ edits }) => edits).filter(
    ([file, find]) =>
      readFileSync(new URL(`../src/${file}`, import.meta.url), "utf8").split(find).length !== 2,
  );

  expect(lost).toStrictEqual([]);
});
