import { expect, test } from "vitest";
import { NameIndex } from "./name-index.ts";

test("yields the names from the start up to any end, also at the edges of blocks", () => {
  const names = Array.from({ length: 400 }, (_, n) => String(1_000 + n));
  const index = new NameIndex<{ name: string }>();
  for (const name of names) index.add({ name });

  for (const first of ["", "1127", "1128"])
    for (const end of names.flatMap((name) => [name, `${name}\0`]))
      expect(Array.from(index.from(first, end), ({ name }) => name).join()).toBe(
        names.filter((name) => name >= first && name < end).join(),
      );
});
