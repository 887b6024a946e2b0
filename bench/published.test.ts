import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { tableRows, valueOf, withHeadline } from "./published.ts";
import { comparedCell } from "./table.ts";

const read = (path: string) => readFileSync(new URL(`../${path}`, import.meta.url), "utf8");
const PAGE = read("docs/operate/performance.md");

test("the README has the results of the performance page", () => {
  expect(read("README.md")).toBe(withHeadline(read("README.md"), PAGE));
});

test("every ratio on the performance page agrees with its cells", () => {
  const compared = tableRows(PAGE).flatMap(([, , kvd = "", ...cells]) =>
    cells.filter((cell) => /^[\d,.]+ \(/.test(cell)).map((cell) => ({ kvd, cell })),
  );

  expect(compared.length).toBeGreaterThan(30);
  for (const { kvd, cell } of compared) expect(cell).toBe(comparedCell(valueOf(kvd), valueOf(cell)));
});
