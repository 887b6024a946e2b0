import * as fc from "fast-check";
import { expect, test } from "vitest";
import { joinLatin1 } from "./body-text.ts";

test.each([
  [[]],
  [[0]],
  [[3]],
  [[100, 0, 7]],
  [[65_536, 65_536, 1]],
  [[600_000, 400_000]],
  [[1_000_000, 100_000]],
])("joins chunks of %j bytes into one latin1 string", (sizes) => {
  const chunks = sizes.map((size, n) => Buffer.alloc(size, Buffer.from([0, 0x7f, 0x80, 0xff, n])));

  expect(joinLatin1(chunks) === Buffer.concat(chunks).toString("latin1")).toBe(true);
});

test("later calls do not modify an earlier result", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.array(fc.uint8Array({ maxLength: 50 }), { maxLength: 4 }), { maxLength: 8 }),
      (bodies) => {
        const texts = bodies.map((chunks) => joinLatin1(chunks.map((chunk) => Buffer.from(chunk))));

        expect(texts).toEqual(bodies.map((chunks) => Buffer.concat(chunks).toString("latin1")));
      },
    ),
  );
});
