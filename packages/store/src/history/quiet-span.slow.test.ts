// Compares a store whose log is tiny with one that forgets nothing.

import { compareText } from "@kv/shared/byte-strings";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  apply,
  bytesOf,
  changesSince,
  del,
  FILE,
  newStore,
  put,
  read,
  textOf,
} from "../../test/support/flat.ts";
import { boundsOf } from "../flat/key-walk.ts";
import type { KeyRange } from "../flat/requests.ts";
import type { Store } from "../store.ts";
import {
  anyWrites,
  attempt,
  below,
  flatWrites,
  one,
  PATHS,
  PLAIN_KEYS,
  RANGES,
  times,
  TREE,
  treeWrites,
  type Write,
} from "../../test/support/history.ts";
import { findQuietPaths } from "./quiet-paths.ts";
import type { Search } from "./quiet-span.ts";

function member(historyBytes: number, level = 3): Store {
  const store = newStore(level);
  store.changes.favorSmallEvents();
  store.limitHistory(historyBytes);
  return store;
}

function restarted(store: Store, historyBytes: number): Store {
  const next = member(historyBytes, store.featureLevel);
  next.recover(bytesOf(store.freezeWithLog()));
  return next;
}

function finish<T>(search: Search<T>, between?: () => void): T {
  for (let step = search.next(); ; step = search.next()) {
    if (step.done === true) return step.value;
    between?.();
  }
}

function wrap(store: Store): void {
  for (const { index } = store; store.changes.startIndex <= index + 1;)
    store.set("/0/noise", { ...FILE, value: "" });
}

/** Applies the same writes to both stores. The small one restarts, and sometimes catches up from a snapshot. */
class Pair {
  readonly full: Store;
  small: Store;
  readonly revisions = [0];

  constructor(level: number, steps: readonly (readonly [Write, number])[]) {
    [this.full, this.small] = [newStore(level), member(60_000, level)];
    for (const [write, variant] of steps) {
      const follower = variant % 7 === 0 ? restarted(this.small, 60_000) : null;
      this.write(write, variant);
      follower?.recover(bytesOf(this.small.freezeWithLog(variant % 3 === 0 ? 10_000 : undefined)));
      this.small = follower ?? this.small;
    }
  }

  write(write: Write, noiseCount: number): void {
    for (const store of [this.full, this.small]) {
      attempt(write, store);
      if (store === this.full) this.revisions.push(Math.max(0, store.index - 1), store.index);
      times(noiseCount, () => store.set("/0/noise", { ...FILE, value: "" }));
    }
  }

  /** Returns the evicted revisions at which a search may start. */
  get evicted(): number[] {
    return [...new Set(this.revisions)].filter((revision) => revision + 1 < this.small.changes.startIndex);
  }

  eventsOf(path: string, recursive: boolean, hidden = false): number[] {
    const { changes } = this.full;
    return [...changes.from(1)]
      .filter((event) => changes.matches(event, path, recursive, hidden))
      .map(({ etcdIndex }) => etcdIndex);
  }
}

const stepsOf = (writes: fc.Arbitrary<Write>) =>
  fc.array(fc.tuple(writes, fc.constantFrom(0, 1, 2, 14, 30, 60, 210)), {
    minLength: 4,
    maxLength: 16,
    size: "max",
  });

const RUNS = { numRuns: 100 };

function checkKeys(pair: Pair, keyRange: KeyRange, since: number, between?: () => void): boolean {
  const { after, through, lastChanges } = finish(
    pair.small.flat.findQuiet(boundsOf(keyRange), since),
    between,
  );
  const changes = changesSince(pair.full, after - 1, keyRange);
  expect(changes.filter(({ kv }) => kv.modRevision > after && kv.modRevision <= through)).toEqual([]);
  expect(through + 1).toBeGreaterThanOrEqual(pair.small.changes.startIndex);
  const deletes = changesSince(pair.full, since, keyRange).filter(({ isDelete }) => isDelete);
  if (deletes.some(({ kv }) => kv.modRevision < pair.small.changes.startIndex))
    expect(pair.small.flat.hasLostDelete(boundsOf(keyRange), since)).toBe(true);
  const last = changes.filter(({ kv }) => kv.modRevision === after).map(({ kv }) => kv);
  if (lastChanges !== null)
    expect(lastChanges.map(({ kv }) => kv)).toEqual(last.toSorted((a, b) => compareText(a.key, b.key)));
  return after <= since || lastChanges !== null;
}

describe("with random writes and snapshots", { timeout: 300_000 }, () => {
  const someRanges = fc.shuffledSubarray([...RANGES], { minLength: 4, maxLength: 4 });

  test("a range can continue exactly if no later revision has lost a change, and reads as it was", async () => {
    const property = fc.property(stepsOf(flatWrites(PLAIN_KEYS)), someRanges, (steps, ranges) => {
      const pair = new Pair(3, steps);
      for (const keyRange of ranges) {
        const revisions = changesSince(pair.full, 0, keyRange).map(({ kv }) => kv.modRevision);
        const lastLost = revisions.findLast((revision) => revision < pair.small.changes.startIndex) ?? 0;
        for (const revision of pair.evicted.filter(Boolean)) {
          const readFrom = (store: Store) => read(store, { ...keyRange, revision, limit: 2 });
          expect(checkKeys(pair, keyRange, revision)).toBe(lastLost <= revision + 1);
          if (lastLost > revision) expect(() => readFrom(pair.small)).toThrow("compacted");
          else expect(readFrom(pair.small)).toEqual(readFrom(pair.full));
        }
      }
    });
    await fc.assert(property, RUNS);
  });

  test("a span of keys hides no change, even if writes evict more during the search", async () => {
    const property = fc.property(
      stepsOf(anyWrites),
      stepsOf(anyWrites),
      someRanges,
      (steps, later, ranges) => {
        const pair = new Pair(3, steps);
        for (const keyRange of ranges) for (const since of pair.evicted) checkKeys(pair, keyRange, since);
        for (const [at, [write, count]] of later.entries()) {
          let slice = 0;
          const between = (): void => (slice++ === 1 + (at % 2) ? pair.write(write, count) : undefined);
          checkKeys(pair, ranges[at % 4]!, pair.small.changes.startIndex - 2, between);
        }
      },
    );
    await fc.assert(property, RUNS);
  });

  test.each([1, 2, 3])("a span of paths hides no event at level %i", async (level) => {
    const property = fc.property(
      stepsOf(level === 1 ? treeWrites : anyWrites),
      fc.constantFrom([false, false], [true, false], [true, true]),
      (steps, [recursive, hidden]) => {
        const pair = new Pair(level, steps);
        for (const paths of [["/1"], ...PATHS.map((path) => [path]), ["/1/a/b", "/1/d"]]) {
          const events = paths.flatMap((path) => pair.eventsOf(path, recursive, hidden));
          const { after, through } = finish(
            findQuietPaths(pair.small, { paths, recursive, hidden }, pair.small.index),
          );
          expect(
            events.filter((index) => index > after && index <= through),
            paths.join(),
          ).toEqual([]);
        }
      },
    );
    await fc.assert(property, RUNS);
  });
});

const lastLostOf = (store: Store, keyRange: KeyRange): number =>
  finish(store.flat.findQuiet(boundsOf(keyRange), store.index)).after;
const lastLostAt = (store: Store, path: string): number =>
  finish(findQuietPaths(store, { paths: [path], recursive: true }, store.index)).after;

test("hidden files, refreshes and emptied ancestors leave a path quiet", () => {
  const store = member(60_000);
  apply(store, put("/a/b"));
  store.update("/1/a/b", { ...FILE, value: "", refresh: true });
  for (const path of ["/1/a/_x", "/1/a/_y"]) store.set(path, { ...FILE, value: "" });
  store.delete("/1/a/_x", TREE);
  for (const operation of [put, del]) apply(store, operation("/app/locks/1"));
  wrap(store);
  expect(["/1/a", "/1/a/_x", "/1/app/config"].map((path) => lastLostAt(store, path))).toEqual([1, 5, 0]);
});

test("remembers every delete among thousands, and keeps an existing key quiet in their midst", () => {
  const store = member(4_000_000);
  apply(store, put("/locks/500x"), put("/locks/600x"));
  const deletedAt = Array.from({ length: 12_000 }, (_, at) => {
    apply(store, put(`/locks/${at}`));
    return apply(store, del(`/locks/${at}`)).header.revision;
  });
  apply(store, del("/locks/600x"));
  expect(store.changes.sizeBytes).toBeLessThanOrEqual(5_000_000);

  for (const copy of [store, restarted(store, 4_000_000)]) {
    const lost = deletedAt.filter((revision) => revision < copy.changes.startIndex);
    for (let at = lost.length - 1; at >= 0; at -= 499)
      expect(lastLostOf(copy, one(`/locks/${at}`))).toBeGreaterThanOrEqual(lost[at]!);
    expect(lastLostOf(copy, one(`/locks/${lost.length + 1}`))).toBeLessThan(copy.changes.startIndex);
    for (const key of ["/locks/500x", "/locks/600x"])
      expect([lastLostOf(copy, one(key)), lastLostAt(copy, `/1${key}`)]).toEqual([2, 2]);
  }
});

test("knows nothing from before a restore, a snapshot without tombstones, or writes that kept none", () => {
  const [restored, copy, untracked] = [member(60_000), member(60_000), newStore()];
  untracked.limitHistory(60_000);
  for (const store of [restored, untracked]) {
    apply(store, put("/a"));
    wrap(store);
  }
  copy.recover(bytesOf(restored.freeze()));
  restored.skipTo(5_000);

  for (const [store, since] of [
    [restored, 5_000],
    [copy, copy.changes.startIndex - 1],
    [untracked, untracked.index],
  ] as const) {
    const later = restarted(store, 60_000);
    wrap(later);
    expect([since - 1, since].map((at) => later.flat.hasLostDelete(boundsOf(one("/a")), at))).toEqual([
      true,
      false,
    ]);
    for (const keyRange of [one("/a"), below("/b")])
      expect(finish(later.flat.findQuiet(boundsOf(keyRange), since - 1))).toMatchObject({
        after: since,
        lastChanges: null,
      });
  }
});

test("rebuilds no revision from before level 2", () => {
  const store = member(60_000, 1);
  store.set("/1/a", { ...FILE, value: "v" });
  store.featureLevel = 3;
  apply(store, put("/b"));
  wrap(store);
  const { flat } = restarted(store, 60_000);
  const rebuilt = ["/a", "/b"].map(
    (key, since) => finish(flat.findQuiet(boundsOf(one(key)), since)).lastChanges,
  );
  expect(rebuilt).toMatchObject([null, [{ kv: { key: "/b" } }]]);
});

test("a snapshot has a removed directory of any depth", () => {
  const store = member(2 ** 28);
  store.leases.grantFlat("0000000000000001", 10, null, 0);
  apply(store, put("/d"), put(`${"/d".repeat(900)}/x`, "\udcff", { lease: "0000000000000001" }));
  apply(store, put("/d", "again"));
  store.set("/1/d/_hidden", { ...FILE, value: "v", expiration: 2n * 10n ** 18n });
  store.delete("/1/d", TREE);
  const text = textOf(store.freezeWithLog());

  const copy = restarted(store, 2 ** 28);
  expect(changesSince(copy, 0)).toEqual(changesSince(store, 0));
  expect(textOf(copy.freezeWithLog())).toBe(text);
});

test("a snapshot at level 0 has no field of its own", () => {
  const store = member(60_000, 0);
  expect(textOf(store.freezeWithLog())).toBe(textOf(store.freeze()));
});

test("rebuilds no put from a previous value that the log has dropped", () => {
  const store = member(400_000);
  apply(store, put("/a", "x".repeat(100_000)));
  wrap(store);
  const { revision } = apply(store, put("/a")).header;
  const rebuilt = () => finish(store.flat.findQuiet(boundsOf(one("/a")), 0)).lastChanges;
  expect(rebuilt()?.[0]?.kv.value).toHaveLength(100_000);

  while (store.changes.droppedThrough < revision && store.changes.startIndex <= revision)
    apply(store, put("/b"));

  expect(store.changes.startIndex).toBeLessThanOrEqual(revision);
  expect(rebuilt()).toBeNull();
});
