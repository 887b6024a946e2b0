import { expect, test } from "vitest";
import { formatTable } from "./table.ts";

test("aligns columns, counts wide characters twice and trims trailing spaces", () => {
  expect(
    formatTable(
      ["KEY", "VALUE", "TTL"],
      [
        ["/a", "日本", "5"],
        ["/long/er", "1", ""],
      ],
    ),
  ).toBe("KEY       VALUE  TTL\n/a        日本   5\n/long/er  1\n");
});

test("escapes newlines and control characters", () => {
  expect(formatTable(["V"], [["a\nb\u001b[2J"]])).toBe("V\na\\u000ab\\u001b[2J\n");
});

test("formats 200,000 rows", () => {
  const rows = Array.from({ length: 200_000 }, (_, n) => [`/${n}`, "v"]);

  expect(formatTable(["KEY", "VALUE"], rows).slice(-22)).toBe("/199998  v\n/199999  v\n");
});

test("prints only the headings if there are no rows", () => {
  expect(formatTable(["KEY", "VALUE"], [])).toBe("KEY  VALUE\n");
});
