import { expect, test, vi } from "vitest";
import { v3Limits } from "../../entries/v3/v3-limits.ts";
import { put, V3Client } from "../../../test/support/http/v3-client.ts";

const times = (length: number, item: (at: number) => object) => Array.from({ length }, (_, at) => item(at));
const puts = (count: number) => times(count, (at) => put(`/a/b/c/d/${at}`));
const nested = (depth: number): object[] =>
  depth === 0 ? puts(1) : [{ request_txn: { success: nested(depth - 1) } }];
const range = () => ({ request_range: { key: "/a", range_end: "/b", count_only: true } });

test.each([
  ["the most operations", puts(5_000), "committed"],
  ["one more operation", puts(5_001), "too many operations"],
  ["the most bytes", [put("k", { value: "v".repeat(2_999_999) })], "committed"],
  ["one more byte", [put("k", { value: "v".repeat(3_000_000) })], "request is too large"],
  [
    "a key that is too long by default",
    [{ request_delete_range: { key: "/".repeat(2_400_000) } }],
    "too large",
  ],
  ["the deepest nesting", nested(128), "committed"],
  ["one more level", nested(129), "too many operations"],
  ["a key that is too deep by default", [put(`/${"k".repeat(100_000)}${"/k".repeat(100)}`)], "too deep"],
  ["many reads of its own puts", [...puts(2_049), ...times(2_048, range)], "too many keys"],
])("with raised limits, checks a transaction with %s", async (_, success, outcome) => {
  const v3 = await V3Client.start();
  vi.spyOn(v3.api.server.v3, "limits").mockReturnValue(v3Limits(5_000, 3_000_000));
  const { succeeded, message } = await v3.post("/kv/txn", { success });
  expect(succeeded ? "committed" : message).toContain(outcome);
});
