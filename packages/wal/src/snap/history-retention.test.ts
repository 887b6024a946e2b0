import { expect, test } from "vitest";
import { hex16 } from "../segment.ts";
import { selectForHistory } from "./history-retention.ts";

const nameOf = (index: number): string => `${hex16(2)}-${hex16(index)}.snap`;

test.each([
  [1_000, [100, 250, 410]],
  [29, [100, 410]],
  [9, []],
])("keeps the first snapshot of each segment within %i bytes", async (limitBytes, expected) => {
  const names = [99, 100, 199, 250, 260, 410].map(nameOf);
  const retention = { segmentIndexes: [100, 200, 300, 400], limitBytes };

  expect([...(await selectForHistory(names, retention, async () => 10))]).toEqual(expected.map(nameOf));
});

test.each([
  [3, 39],
  [12, 37],
  [30, 31], // a spacing of 5 leaves gaps of up to 9 segments while the WAL grows
])("snapshots of %i MB always reach back %i of 40 small segments", async (size, expected) => {
  let kept: number[] = [];
  let reach = Infinity;
  for (let newest = 0; newest < 200; newest++) {
    const segmentIndexes = Array.from({ length: newest + 1 }, (_, i) => i).slice(-40);
    kept.push(newest);
    const names = await selectForHistory(
      kept.map(nameOf),
      { segmentIndexes, limitBytes: 256 },
      async () => size,
    );
    kept = kept.filter((index) => names.has(nameOf(index)));
    if (newest >= 40) reach = Math.min(reach, newest - kept[0]!);
  }

  expect(reach).toBeGreaterThanOrEqual(expected);
});
