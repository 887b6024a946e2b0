import { expect, test } from "vitest";
import { parseOptions } from "./options.ts";

test.each([
  [
    "--floor",
    "operations watchers transactions leases streams api resume pages expiry import storm failover idle",
  ],
  ["--operations put", "operations watchers"],
  ["--operations put --watchers= --leases 1", "operations leases"],
  ["--only storm,keys", "storm keys"],
  ["--operations put --storm 10 --only idle", "idle"],
])("%s selects %s", (line, expected) => {
  const { scenarios, sizes } = parseOptions(line.split(" "));

  const selected = Object.entries({ operations: scenarios, ...sizes }).filter(([, list]) => list.length > 0);

  expect(selected.map(([kind]) => kind).join(" ")).toBe(expected);
});

test("an operation's own counts override --connections and --members", () => {
  const { scenarios } = parseOptions(["--members=1", "--connections=8", "--operations=put:2:3,put,put:8"]);

  expect(scenarios).toStrictEqual([
    { members: 1, operation: "put", connections: 8 },
    { members: 3, operation: "put", connections: 2 },
  ]);
});

test.each(["--only=x", "--peers=x", "--operations=x", "--operations=put:x", "--storm=x"])(
  "rejects %s",
  (word) => {
    expect(() => parseOptions([word])).toThrow('"x"');
  },
);
