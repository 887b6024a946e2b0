import { expect, test } from "vitest";
import { Trail } from "./trail.ts";

test("a step that has failed is done again before the next one, and no other is", async () => {
  const steps: string[] = [];
  const trail = new Trail("a", async (from, to) => {
    if (steps.push(from + to) === 2) throw new Error("cut off");
  });

  await trail.follow("b");
  await expect(trail.follow("c")).rejects.toThrow("cut off");
  await trail.follow("d");

  expect(steps).toEqual(["ab", "bc", "bc", "cd"]);
});
