import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { sampled } from "../../../../testing/support/sampled.mjs";
import type { StoreEvent } from "../event.ts";
import { matchesPath } from "../event-history.ts";
import { apply, bytesOf, del, FILE, newStore, put, read } from "../../test/support/flat.ts";
import { boundsTouchedBy } from "../flat/key-changes.ts";
import { boundsOf, overlaps } from "../flat/key-walk.ts";
import type { Store } from "../store.ts";
import { anyWrites, attempt, one, PATHS, RANGES, times } from "../../test/support/history.ts";
import { namesAround, namesOfPath, namesTouching, type Names } from "./names.ts";

/** Each write is followed by unrelated ones, which some steps apply as one group. */
const steps = fc.array(fc.tuple(anyWrites, fc.constantFrom(0, 0, 9, 70, 600), fc.boolean()), {
  minLength: 10,
  maxLength: 25,
});

function addNoise(store: Store, count: number, isGroup: boolean): void {
  if (isGroup) apply(store, ...Array.from({ length: 4 * count }, (_, at) => put(`/z/${at % 7}/${at}`)));
  else times(count, () => store.set("/0/noise", { ...FILE, value: "" }));
}

/** Returns the events that a reader gets if it reads only the ranges of the index. */
function visited({ changes, index }: Store, names: readonly Names[], since: number): StoreEvent[] {
  const events: StoreEvent[] = [];
  for (let next = since; next <= index;) {
    const { from, through } = changes.nextRange({ names }, next, index);
    for (const event of changes.from(from)) {
      if (event.etcdIndex > through) break;
      if (event.groupThrough > through || Math.max(since, event.groupFrom) < from)
        throw new Error("a split group");
      events.push(event);
    }
    next = Math.max(from, through + 1);
  }
  return events;
}

/** Returns the number of events that `work` reads from the log. */
function eventsReadBy({ changes }: Store, work: () => unknown): number {
  const from = changes.from.bind(changes);
  let count = 0;
  using _ = vi.spyOn(changes, "from").mockImplementation(function* (since) {
    for (const event of from(since)) {
      count++;
      yield event;
    }
  });
  work();
  return count;
}

test("finds every event that a scan finds, while the log grows and evicts", async () => {
  const property = fc.property(steps, fc.constantFrom(2 ** 21, 2 ** 28), (plan, limitBytes) => {
    const store = newStore();
    store.changes.limit(limitBytes);
    for (const [at, [write, noiseCount, isGroup]] of plan.entries()) {
      attempt(write, store);
      addNoise(store, noiseCount, isGroup);
      if (at % 8 !== 1) continue;
      const since = store.changes.startIndex;
      const all = [...store.changes.from(since)].filter(({ node }) => !/^\/(0|1\/z)\//.test(node.key));
      const check = (names: readonly Names[], matches: (event: StoreEvent) => boolean): void => {
        const found = new Set(visited(store, names, since).map(({ etcdIndex }) => etcdIndex));
        expect(all.filter((event) => matches(event) && !found.has(event.etcdIndex))).toEqual([]);
      };
      for (const bounds of RANGES.map(boundsOf))
        check(namesTouching(bounds), (event) =>
          boundsTouchedBy(event).some((other) => overlaps(other, bounds)),
        );
      for (const path of ["/1", ...PATHS]) {
        for (const recursive of [true, false])
          check(namesOfPath(path, recursive), (event) =>
            matchesPath(event, path, recursive, store.changes, false),
          );
        check(namesAround(path), (event) => matchesPath(event, path, true, store.changes, true));
        check(namesAround(path), ({ node }) => node.key.startsWith(`${path}/`));
      }
    }
  });
  await fc.assert(property, { seed: 1, numRuns: sampled(25) });
});

test("a past read returns what the same read returned at that revision", async () => {
  const shapes = [{}, { limit: 1 }, { limit: 2 }, { countOnly: true }, { limit: 1, sortOrder: 2 }];
  const requests = RANGES.flatMap((range) => shapes.map((shape) => ({ ...range, ...shape })));
  const property = fc.property(steps, (plan) => {
    const store = newStore();
    const readAll = (revision: number): unknown[] =>
      requests.map((request) => {
        const { kvs, count, more } = read(store, { ...request, revision });
        return [
          count,
          more,
          kvs.map(({ key, value, modRevision, version }) => [key, value, modRevision, version]),
        ];
      });
    apply(store, put("/a/b"), put("/a/c/d"), put("/a-b"), put("a/b"));
    const expected = new Map<number, unknown[]>();
    for (const [at, [write, noiseCount]] of plan.entries()) {
      if (at % 4 === 0) expected.set(store.index, readAll(0));
      attempt(write, store);
      addNoise(store, noiseCount, false);
    }
    for (const [revision, responses] of expected) expect(readAll(revision)).toEqual(responses);
  });
  await fc.assert(property, { seed: 1, numRuns: sampled(20) });
});

test("a past read within a transaction's indexes returns the state before that transaction", () => {
  const store = newStore();
  const { revision } = apply(store, put("/a")).header;
  apply(store, put("/a"), put("/b"), put("/c"));

  expect(read(store, { ...one("/a"), revision: revision + 1 }).kvs).toMatchObject([
    { modRevision: revision },
  ]);
});

const PODS = { key: "pod-", rangeEnd: "pod." };

test.each([
  ["a key that has changed", one("pod-100"), 1],
  ["a key that has been deleted", one("pod-101"), 1],
  ["a key that has never existed", one("pod-1"), 0],
  ["a range", { key: "pod-100", rangeEnd: "pod-110" }, 10],
  ["a page, while later pages change", { ...PODS, limit: 10 }, 100],
  ["a count, while its keys change", { ...PODS, countOnly: true }, 100],
])("a past read of %s reads only its own events", (_name, request, count) => {
  const store = newStore();
  times(100, (at) => apply(store, put(`pod-${100 + at}`)));
  const revision = store.index;
  apply(store, put("pod-100"));
  addNoise(store, 1_000, true);
  times(5_000, (at) => apply(store, put(`pod-${150 + (at % 50)}`)));
  apply(store, del("pod-101"));
  times(5_000, (at) => apply(store, at % 2 === 0 ? put("/lock/a") : del("/lock/a")));

  const readPast = (): void => expect(read(store, { ...request, revision }).count).toBe(count);
  expect(eventsReadBy(store, readPast)).toBeLessThan(1.05 * store.index);
  expect(eventsReadBy(store, readPast)).toBeLessThan(50);
});

test("a past read of an unchanged key, or of a recent revision, does not index the whole log", () => {
  const store = newStore();
  const { revision } = apply(store, put("/a")).header;
  addNoise(store, 10_000, false);
  expect(eventsReadBy(store, () => read(store, { ...one("/a"), revision }))).toBe(0);
  expect(eventsReadBy(store, () => read(store, { ...one("/b"), revision: 9_800 }))).toBeLessThan(1_300);
});

test("the index counts towards the log's limit until its events are evicted", () => {
  const store = newStore();
  store.changes.limit(2 ** 21);
  addNoise(store, 10_000, false);
  const plainBytes = store.historyBytes;
  visited(store, namesOfPath("/1/a", true), store.changes.startIndex);
  expect(store.historyBytes).toBeGreaterThan(1.03 * plainBytes);
  addNoise(store, 1, false);
  expect(store.historyBytes).toBeLessThanOrEqual(2 ** 21);
  addNoise(store, 10_000, false);
  expect(store.historyBytes).toBe(plainBytes);
});

test.each([4_096, 2 ** 21])("a read evicts nothing from a member's full log of %d bytes", (limitBytes) => {
  const store = newStore();
  store.changes.favorSmallEvents();
  store.changes.limit(limitBytes);
  times(8_000, (at) => apply(store, put(`/${at % 9}`, "x".repeat(at % 100 === 0 ? 50_000 : 1))));
  const [{ startIndex, droppedThrough }, { historyBytes }] = [store.changes, store];
  visited(store, namesOfPath("/1/a", true), startIndex);
  store.changes.trim();
  expect([store.changes.startIndex, store.changes.droppedThrough]).toEqual([startIndex, droppedThrough]);
  expect(store.historyBytes).toBe(historyBytes);
});

test("finds the events of a snapshot, and those that a mirror adds at an index that it has indexed", () => {
  const [store, leader] = [newStore(), newStore()];
  const keysFound = (): string[] => visited(store, namesOfPath("/1/a", true), 1).map(({ node }) => node.key);
  addNoise(store, 500, false);
  expect(keysFound()).toEqual([]);
  apply(leader, put("/a/b"));
  addNoise(leader, 200, false);
  store.recover(bytesOf(leader.freeze()));
  expect(keysFound()).toEqual(["/1/a/b"]);
  store.follow(store.index);
  store.set("/1/a/c", { ...FILE, value: "" });
  expect(keysFound()).toContain("/1/a/c");
});
