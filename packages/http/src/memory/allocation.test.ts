import { expect, test } from "vitest";
import { ledgerOf, MIN_LIMITS, OVERCOMMITMENT } from "./allocation.ts";

const SIZES = [MIN_LIMITS.residentBytes, 2 ** 29, 2 ** 30, 2 ** 31, 2 ** 33, 2 ** 36];

test.for(["single", "clustered"] as const)(
  "the ledger of a %s member is within the intended overcommitment",
  (mode) => {
    for (const residentBytes of SIZES) {
      const { rows, sumBytes } = ledgerOf({ residentBytes, heapBytes: residentBytes / 2 }, mode);
      const lastingBytes = Object.values(rows.lasting).reduce((sum, bytes) => sum + bytes);

      expect(lastingBytes / residentBytes).toBeLessThanOrEqual(OVERCOMMITMENT.lasting);
      expect(sumBytes / residentBytes).toBeLessThanOrEqual(OVERCOMMITMENT.sum);
    }
  },
);
