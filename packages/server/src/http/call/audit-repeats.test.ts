import { expect, test } from "vitest";
import { ManualClock } from "../../../test/support/server.ts";
import { withAuditLog } from "./audit-log.ts";
import { AuditRepeats } from "./audit-repeats.ts";
import { fakeRequest } from "../../../test/support/http/fake-request.ts";

function setUp() {
  const [clock, closing] = [new ManualClock(), new AbortController()];
  const records: { key?: string; count?: number }[] = [];
  const write = (line: string) => void records.push(JSON.parse(line));
  return { clock, closing, records, write, repeats: new AuditRepeats(write, clock, closing.signal) };
}

test("writes the first records immediately, and further repeats at the end of the interval", () => {
  const { clock, records, repeats } = setUp();
  for (const time of "111111111123") repeats.add(time, '"key":"a"');
  repeats.add("4", '"key":"b"');
  expect(records.splice(0)).toEqual([
    ...Array.from({ length: 10 }, () => ({ time: "1", key: "a" })),
    { time: "4", key: "b" },
  ]);
  clock.advance(10_000);
  expect(records).toEqual([{ time: "3", key: "a", count: 2, firstTime: "2" }]);
});

test("ends the interval early instead of growing or losing a count", () => {
  const { closing, records, repeats } = setUp();
  for (let i = 0; i < 36_000; i++) repeats.add("1", `"key":"${String(Math.floor(i / 12)).padEnd(1_000)}"`);
  expect(records.filter(({ count }) => count === 2).length).toBeGreaterThan(1_900);
  closing.abort();
  expect(records.reduce((sum, { count = 1 }) => sum + count, 0)).toBe(36_000);
});

test("each interval starts with its whole capacity", () => {
  const { clock, records, repeats } = setUp();
  const keys = ["a", "b"].map((name) => `"key":"${name.repeat(400_000)}"`);
  for (const fields of keys) repeats.add("1", fields);
  clock.advance(10_000);

  for (let i = 0; i < 12; i++) for (const fields of keys) repeats.add("2", fields);
  clock.advance(10_000);

  expect(records.flatMap(({ count }) => count ?? [])).toEqual([2, 2]);
});

test("summarizes only denials, per client and operation, and holds nothing back after shutdown", async () => {
  const { closing, records, write } = setUp();
  const handler = withAuditLog(
    ({ path }) => ({ status: path === "/ok" ? 200 : 401, headers: [], body: null }),
    {
      write,
      summarizeUntil: closing.signal,
    },
  );
  const send = (path: string, address = "a") => handler({ ...fakeRequest("PUT", path), remote: { address } });
  for (let i = 0; i < 12; i++) await Promise.all([send("/ok"), send("/x"), send("/y"), send("/x", "b")]);
  expect(records.splice(0)).toHaveLength(12 + 3 * 10);
  closing.abort();
  expect(records.splice(0)).toMatchObject([
    { address: "a", operation: "PUT /x", outcome: "denied", count: 2 },
    { address: "a", operation: "PUT /y", count: 2 },
    { address: "b", operation: "PUT /x", count: 2 },
  ]);
  for (let i = 0; i < 12; i++) await send("/x");
  expect(records).toHaveLength(12);
});
