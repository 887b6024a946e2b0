import { expect, test } from "vitest";
import { hex16 } from "../segment.ts";
import { selectForHistory } from "./history-retention.ts";

const nameOf = (index: number): string => `${hex16(2)}-${hex16(index)}.snap`;

test.each([
  [1_000, [100, 250, 410]],
  [29, [100, 250]],
  [9, []],
])("keeps the first snapshot of each segment within %i bytes", async (limitBytes, expected) => {
  const names = [99, 100, 199, 250, 260, 410].map(nameOf);
  const retention = { segmentIndexes: [100, 200, 300, 400], limitBytes };

  expect([...(await selectForHistory(names, retention, async () => 10))]).toEqual(expected.map(nameOf));
});
