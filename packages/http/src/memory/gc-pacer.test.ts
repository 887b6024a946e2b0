import { expect, test, vi } from "vitest";
import { GcPacer } from "./gc-pacer.ts";

const MIB = 1024 * 1024;

/** Allocates 1,000 MiB of garbage in a 256 MiB container. */
function churn(liveBytes: number, limitBytes = 256 * MIB): { collections: number; peakBytes: number } {
  const result = { collections: 0, peakBytes: 0 };
  let residentBytes = liveBytes;
  const pacer = new GcPacer(limitBytes, {
    residentBytes: () => residentBytes,
    collect: () => {
      result.collections++;
      residentBytes = liveBytes;
    },
  });
  for (let n = 0; n < 1_000; n++) {
    residentBytes += MIB;
    result.peakBytes = Math.max(result.peakBytes, residentBytes);
    pacer.allocated(MIB);
  }
  return result;
}

test.each([80, 200, 240])("garbage stays within the container on top of %i MiB of live data", (liveMib) => {
  const { collections, peakBytes } = churn(liveMib * MIB);

  expect(peakBytes).toBeLessThan(256 * MIB);
  expect(collections).toBeLessThan(260);
});

test("does not collect far below the limit", () => {
  expect(churn(80 * MIB, 4_096 * MIB).collections).toBe(0);
});

test.each([
  [512, 80],
  [4_096, 10],
])("with a limit of %i MiB, 80 ticks read the resident size %i times", (limitMib, expected) => {
  const residentBytes = vi.fn<() => number>(() => 80 * MIB);
  const pacer = new GcPacer(limitMib * MIB, { residentBytes, collect: () => {} });

  for (let n = 0; n < 80; n++) pacer.tick();

  expect(residentBytes).toHaveBeenCalledTimes(expected);
});
