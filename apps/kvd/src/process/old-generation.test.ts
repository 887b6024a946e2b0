import { expect, test } from "vitest";
import { growthPercent } from "./old-generation.ts";

test.for([
  [20, 4_096, 0],
  [40, 4_096, 200],
  [200, 4_096, 40],
  [1_024, 4_096, 40],
  [1_025, 4_096, 0],
  [100, 1_024, 0],
] as const)("%i MiB of live data in a heap of %i MiB give the growth %i", ([liveMiB, limitMiB, percent]) => {
  expect(growthPercent(liveMiB * 1_048_576, limitMiB * 1_048_576)).toBe(percent);
});
