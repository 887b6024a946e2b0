import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sampled } from "../../../../testing/support/sampled.mjs";
import type { StoreEvent } from "../event.ts";
import type { NodeView } from "../node.ts";
import { Store } from "../store.ts";

const KIB = 1024;
const FILE = { dir: false, expiration: null, refresh: false };
const DIRECTORIES = ["/a", "/a/b", "/a/_c", "/d"];

const directories = fc.constantFrom(...DIRECTORIES);
const writes = fc.record({
  op: fc.constant("write"),
  directory: directories,
  length: fc.constantFrom(0, 10, 3_000, 9_000, 60_000),
  count: fc.integer({ min: 1, max: 12 }),
});
const steps = fc.oneof(
  { weight: 6, arbitrary: writes },
  { weight: 3, arbitrary: fc.record({ op: fc.constant("delete"), directory: directories }) },
  {
    weight: 4,
    arbitrary: fc.record({ op: fc.constant("sync"), stepsMs: fc.array(fc.constantFrom(500, 0, -9)) }),
  },
  fc.record({ op: fc.constant("limit"), bytes: fc.constantFrom(0, 100 * KIB, 900 * KIB, Infinity) }),
  fc.record({ op: fc.constant("snapshot"), missedCount: fc.constantFrom(0, 3, 500) }),
);

function copyOf({ value, createdIndex, modifiedIndex, children }: NodeView): unknown {
  return [
    value,
    createdIndex,
    modifiedIndex,
    children && [...children].map(([name, node]) => [name, copyOf(node)]),
  ];
}

function withoutValues({ action, node, prevNode }: StoreEvent): unknown {
  return [action, { ...node, value: null }, prevNode && { ...prevNode, value: null }];
}

function snapshotOf(store: Store): Buffer {
  return Buffer.concat([...store.freeze().slices()].filter((chunk) => chunk !== null));
}

/** Leaves out each reading that lies between its neighbours at the same index. */
function compacted(readings: { index: number; unixMs: number }[]): unknown[] {
  return readings.filter(({ unixMs }, at) => {
    const [before, after] = [readings[at - 1], readings[at + 1]];
    return !(
      before &&
      after &&
      before.index === after.index &&
      before.unixMs <= unixMs &&
      unixMs <= after.unixMs
    );
  });
}

test("the log stays within its limit, and what it returns is exact", async () => {
  const seen = { lost: 0, kept: 0, dropped: 0, evicted: 0 };
  const scenario = fc.tuple(
    fc.constantFrom(60 * KIB, 500 * KIB),
    fc.array(steps, { minLength: 30, maxLength: 60 }),
  );
  const property = fc.property(scenario, ([historyBytes, plan]) => {
    // The leader has no change log, and must keep the same v2 history.
    const [store, leader] = [new Store({ now: () => 0n }), new Store({ now: () => 0n })];
    const { changes } = store;
    for (const member of [store, leader]) member.limitHistory(historyBytes);
    changes.favorSmallEvents();
    changes.limit(Infinity);
    const events: StoreEvent[] = [];
    const removed = new Map<number, unknown>();
    let readings: { index: number; unixMs: number }[] = [];
    let unixMs = 1_000_000;
    const set = (members: Store[], path: string, value: string): void =>
      void events.push(members.map((member) => member.set(path, { ...FILE, value }))[0]!);

    for (const step of plan) {
      if (step.op === "write")
        for (let n = 0; n < step.count; n++)
          set([store, leader], `${step.directory}/${n % 4}`, String(events.length).padEnd(step.length, "x"));
      else if (step.op === "limit") changes.limit(step.bytes);
      else if (step.op === "sync")
        for (const stepMs of step.stepsMs) {
          readings.push({ index: store.index, unixMs: (unixMs += stepMs) });
          changes.addTimestamp(store.index, unixMs);
        }
      else if (step.op === "snapshot") {
        for (let n = 0; n < step.missedCount; n++) set([leader], "/missed", "");
        store.recover(snapshotOf(leader));
        readings = [];
      } else if (store.peekNode(step.directory) !== null) {
        removed.set(store.index + 1, copyOf(store.peekNode(step.directory)!));
        store.delete(step.directory, { dir: true, recursive: true });
        events.push(leader.delete(step.directory, { dir: true, recursive: true }));
      }
      changes.checkInvariants();
      // The v2 history always keeps its newest event, which can exceed the smaller limit.
      expect(store.historyBytes).toBeLessThanOrEqual(Math.max(historyBytes, 140 * KIB) + historyBytes / 4);
    }

    const logged = [...changes.from(changes.startIndex)];
    const expected = events.slice(changes.startIndex - 1);
    expect(logged.map(withoutValues)).toEqual(expected.map(withoutValues));
    for (const [at, event] of logged.entries()) {
      const [isLost, directory] = [changes.isLost(event), changes.removedBy(event)];
      const { node, prevNode } = expected[at]!;
      const values = isLost ? [null, null] : [node.value, prevNode?.value ?? null];
      expect([event.node.value, event.prevNode?.value ?? null]).toEqual(values);
      expect(!isLost || event.etcdIndex <= changes.droppedThrough).toBe(true);
      expect(directory && copyOf(directory)).toEqual(directory && removed.get(event.etcdIndex));
      if (isLost) seen.lost++;
      if (event.isDirectoryRemoval()) seen[directory === null ? "dropped" : "kept"]++;
    }
    if (changes.startIndex > 1) seen.evicted++;
    expect([...changes.timestamps()]).toEqual(
      compacted(readings.filter(({ index }) => index >= changes.startIndex - 1)),
    );
    expect(snapshotOf(store).equals(snapshotOf(leader))).toBe(true);
    store.checkInvariants();

    // Once the events are evicted, nothing remains charged.
    changes.limit(0);
    for (let n = 0; n <= 1_000; n++) set([store, leader], "/last", "");
    expect(store.historyBytes).toBe(leader.historyBytes);
  });
  await fc.assert(property, { seed: 1, numRuns: sampled(25) });
  expect(Math.min(...Object.values(seen))).toBeGreaterThan(0);
});
