import { expect, test } from "vitest";
import { committedBytes } from "./quotas.ts";

test.each([
  [{ "/a": 10, "/a-b": 1, "/a/b": 5, "/a/b/c": 50, "/ab": 100 }, 111],
  [{ "/": 10, "/a": 20 }, 10],
])("adds up only the outermost of %o", (limits, totalBytes) => {
  const quotas = Object.entries(limits).map(([name, limit]) => ({ kind: "bytes", name, limit, used: 0 }));
  expect(committedBytes([...quotas, { kind: "leases", name: "app", limit: 1_000, used: 0 }])).toBe(
    totalBytes,
  );
});
