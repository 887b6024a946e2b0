import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Store } from "../store.ts";
import { LeaseDeadlines } from "./lease-deadlines.ts";
import { LeaseTable, type Lease } from "./lease-table.ts";
import { LEASE_LIMITS } from "./leases.ts";

const leaseOf = (id: number, deadlineMs: number): Lease => ({ id: `${id}`, ttl: 1, deadlineMs, owner: null });
const inOrder = (leases: Iterable<Lease>): Lease[] =>
  [...leases].toSorted((a, b) => a.deadlineMs - b.deadlineMs || (a.id < b.id ? -1 : 1));

test("finds the same leases as a scan, after any grants, renewals and removals", async () => {
  const step = fc.record({
    id: fc.nat(12),
    deadlineMs: fc.option(fc.nat(20), { freq: 3 }),
    clockMs: fc.nat(20),
  });
  const property = fc.property(fc.array(step, { maxLength: 80, size: "max" }), (steps) => {
    const table = new LeaseTable();
    for (const { id, deadlineMs, clockMs } of steps) {
      const lease = table.leases.get(`${id}`);
      if (deadlineMs !== null) table.put(leaseOf(id, deadlineMs));
      else if (lease !== undefined) table.delete(lease);
      const due = inOrder(table.leases.values()).filter((one) => one.deadlineMs <= clockMs);
      expect(inOrder(table.deadlines.dueBy(clockMs, Infinity))).toEqual(due);
      expect(table.deadlines.dueBy(clockMs, 2)).toHaveLength(Math.min(2, due.length));
      expect(table.deadlines.firstDue(clockMs)).toBe(due[0] ?? null);
    }
  });
  await fc.assert(property, { numRuns: 50 });
});

test("reads only the first lease if none is due", () => {
  let readCount = 0;
  const deadlines = new LeaseDeadlines();
  for (let id = 0; id < 1_000; id++)
    deadlines.put({
      ...leaseOf(id, 0),
      get deadlineMs() {
        readCount++;
        return 100 + id;
      },
    });
  readCount = 0;

  expect([deadlines.firstDue(99), deadlines.dueBy(99, Infinity), readCount]).toEqual([null, [], 2]);
});

test.each([
  [2, "too-many-leases", LEASE_LIMITS.count],
  [3, { id: "more" }, 1_024],
])(
  "at level %i, one more grant returns %j, and a tick ends %i leases without keys",
  (level, result, count) => {
    const store = new Store({ now: () => 0n });
    store.featureLevel = level;
    for (let id = 0; id < LEASE_LIMITS.count; id++) store.leases.grant(`${id}`, 0, null);

    expect([store.leases.grant("more", 0, null)]).toMatchObject([result]);
    expect([store.leases.advanceClock(1_000), store.leases.hasBacklog]).toEqual([count, level === 3]);
  },
);
