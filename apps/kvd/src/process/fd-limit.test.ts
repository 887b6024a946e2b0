import { expect, test } from "vitest";
import { connectionsWithin, shortageOf } from "./fd-limit.ts";

test.each([
  [0, 4_096, 131_072, Number.POSITIVE_INFINITY],
  [65_536, 4_096, 58_983, 3_276],
  [65_536, 256, 8_192, 3_276],
  [1_024, 4_096, 874, 75],
  [200, 4_096, 50, 75],
  [100, 4_096, 25, 37],
])(
  "%i descriptors and a %i MiB heap allow %i client and %i peer connections",
  (limit, heapMiB, clients, peers) => {
    expect(connectionsWithin(limit, heapMiB * 1_048_576)).toStrictEqual({ clients, peers });
  },
);

const fieldsAt = (used: number, open: number) =>
  shortageOf({ limit: 1_024, used, clients: { open, max: 874 } })?.fields;

test("warns at 80% of a limit", () => {
  expect(fieldsAt(818, 0)).toBeUndefined();
  expect(fieldsAt(820, 0)).toStrictEqual({ code: "fd-usage-high" });
  expect(fieldsAt(750, 700)).toStrictEqual({ code: "client-connections-high", open: 700, max: 874 });
});
