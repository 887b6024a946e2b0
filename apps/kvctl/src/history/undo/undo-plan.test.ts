// Runs the collectors and the planner on random histories of a tree, and compares the result with a flat map of keys.

import type { Node } from "@kv/client";
import { homeOf } from "@kv/store/internal";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Change } from "../../apply/plan.ts";
import { isWithin, parentsOf } from "../../tree/key-path.ts";
import { NamedChange } from "./named-change.ts";
import { inExportOrder, versionOf } from "../past.ts";
import type { HistoryVisitor, KeyChange, Revision } from "../past.ts";
import { RecentChanges } from "./recent-changes.ts";
import { knownReasons, planUndo, redoOf } from "./undo-plan.ts";

const [ALIVE, ENDED] = ["00000000000000aa", "00000000000000bb"];
const LOCK = "/a/aa";
const ITEM = "/q/items/00000000000000000001";

const write = fc.record({
  key: fc.constantFrom("/a", "/a/b", "/a/b/c", "/d", "/_hidden", LOCK, ITEM),
  value: fc.constantFrom("1", "2", null),
  lease: fc.constantFrom(undefined, undefined, ALIVE, ENDED),
});
const txn = fc.uniqueArray(write, { selector: ({ key }) => key, minLength: 1, maxLength: 4 });
const txns = fc.array(txn, { maxLength: 3 });

type Write = { key: string; value: string | null; lease: string | undefined };

/** A tree at feature level 2. */
class Tree {
  readonly nodes = new Map<string, Node>();
  readonly revisions: Revision[] = [];
  #changes: KeyChange[] = [];
  #index = 0;

  /** Returns `VALUE LEASE` by key. */
  keys(): Map<string, string> {
    const files = [...this.nodes.values()].filter(({ dir }) => !dir);
    return new Map(files.map(({ key, value, lease }) => [homeOf(key), `${value} ${lease}`]));
  }

  /** Applies a v3 transaction. */
  commit(writes: readonly Write[]): void {
    for (const { key, value, lease } of writes) {
      const above = parentsOf(key)
        .map((path) => this.nodes.get(path))
        .find((node) => node?.dir === false);
      if (above !== undefined && value !== null) {
        this.#delete(above.key);
        this.#set(`${above.key}/~value`, above.value, above.lease);
      }
      const path = this.nodes.get(key)?.dir === true ? `${key}/~value` : key;
      if (value !== null) this.#set(path, value, lease);
      else if (this.nodes.has(path))
        for (const one of [path, ...parentsOf(path).toReversed()]) this.#delete(one);
    }
    this.#end();
  }

  /** Applies the writes of a plan, and checks their conditions. */
  run(writes: readonly Change[]): void {
    for (const { key, before, after, move } of writes) {
      const node = this.nodes.get(before?.key ?? key);
      expect(node?.value).toBe(before?.value);
      if (after === null || move !== undefined) this.#delete(before!.key);
      if (move === "up") this.#delete(key);
      if (after !== null) this.#set(key, after.value, move === "up" ? node!.lease : after.lease);
    }
    this.#end("");
  }

  /** Omits the revision at `gap`, as a change log that has lost it does. */
  visit<T extends HistoryVisitor>(visitor: T, gap = -1): T {
    visitor.onStart(0);
    for (const [at, revision] of this.revisions.entries())
      if (at === gap) visitor.onStart(revision.index);
      else visitor.onRevision(revision, null);
    return visitor;
  }

  #set(key: string, value: string | null, lease: string | undefined): void {
    const index = ++this.#index;
    const common = { ttl: null, expiration: null, nodes: null, createdIndex: index, modifiedIndex: index };
    for (const path of parentsOf(key)) {
      expect(this.nodes.get(path)?.dir).not.toBe(false);
      if (!this.nodes.has(path)) this.nodes.set(path, { ...common, key: path, value: null, dir: true });
    }
    const [old, node] = [
      this.nodes.get(key),
      { ...common, key, value, dir: value === null, ...(lease && { lease }) },
    ];
    expect(old?.dir).not.toBe(true);
    this.nodes.set(key, node);
    this.#changes.push({
      index,
      action: "set",
      key,
      before: old ? versionOf(old) : null,
      after: versionOf(node),
    });
  }

  /** Keeps a directory that is not empty. */
  #delete(key: string): void {
    if ([...this.nodes.keys()].some((other) => other !== key && isWithin(other, key))) return;
    const node = this.nodes.get(key)!;
    this.nodes.delete(key);
    const removal = node.dir && { removal: { createdIndex: node.createdIndex, contents: new Map() } };
    this.#changes.push({
      index: ++this.#index,
      action: "delete",
      key,
      before: versionOf(node),
      after: null,
      ...removal,
    });
  }

  #end(runDirectory?: string): void {
    const indexes = { index: ++this.#index, undoIndex: this.revisions.at(-1)?.index ?? 0 };
    this.revisions.push({
      ...indexes,
      changes: this.#changes.splice(0),
      hiddenCount: 0,
      isPartial: false,
      runDirectory,
    });
  }
}

/** Reads the history, and returns a function that plans for the state at the time of its call. */
function plannerOf(tree: Tree, index: number) {
  const { found, reader, laterWrites } = tree.visit(new NamedChange("", true, index));
  const place = {
    root: "",
    directory: "",
    hasMoves: true,
    changes: found!.changes,
    undoIndex: found!.revision.undoIndex,
  };
  const options = { liveLeases: new Set([ALIVE]), includesQueues: false, includesRoutine: true, nowMs: 0 };
  const known = knownReasons({ ...found!, reader, laterWrites });
  return () => planUndo({ ...place, ...options, known }, inExportOrder(tree.nodes));
}

test("an undo reverts each untouched key or names the reason, changes no other key, and can be continued", async () => {
  const property = fc.property(
    txns,
    txn,
    txns,
    fc.option(txn),
    fc.nat(6),
    (earlier, mistake, later, concurrent, cut) => {
      const tree = new Tree();
      for (const writes of earlier) tree.commit(writes);
      const before = tree.keys();
      tree.commit(mistake);
      const [after, { index }] = [tree.keys(), tree.revisions.at(-1)!];
      const touched = new Set<string>();
      const interfere = (writes: Write[]): void => {
        const old = tree.keys();
        tree.commit(writes);
        for (const { key, value } of writes) {
          const hasEnded = value === null && old.get(key)?.endsWith("undefined") === false;
          if (old.get(key) !== tree.keys().get(key) && !hasEnded) touched.add(key);
        }
      };
      later.forEach(interfere);
      const plan = plannerOf(tree, index);
      // Once the history has been read, a write shows only by its result.
      interfere((concurrent ?? []).filter(({ key, value, lease }) => after.get(key) !== `${value} ${lease}`));
      const present = tree.keys();

      const { writes, skipped } = plan();
      tree.run(writes.slice(0, cut));
      tree.run(plannerOf(tree, index)().writes);

      for (const key of new Set([...before.keys(), ...present.keys(), ...tree.keys().keys()])) {
        const [old, now] = [before.get(key), present.get(key)];
        const isDue = old !== after.get(key) && old !== now;
        const isLock = key === LOCK && `${old}${now}`.includes(ALIVE);
        const stays = touched.has(key) || isLock || key === ITEM || old?.endsWith(ENDED) === true;
        expect(tree.keys().get(key), key).toBe(isDue && !stays ? old : now);
        // A key that is not due can still be reported, if it has replaced a directory of the change.
        expect(skipped.has(key) && (isDue || !touched.has(key)), key).toBe(isDue && stays);
      }
      expect(plannerOf(tree, index)().writes).toEqual([]);
    },
  );
  await fc.assert(property, { numRuns: 1_500, seed: 1 });
});

test("the last change is the last one outside the ordinary life of leased keys, and never precedes a gap", async () => {
  const property = fc.property(
    fc.array(txn, { maxLength: 6 }),
    fc.integer({ min: -4, max: 5 }),
    async (history, gap) => {
      const tree = new Tree();
      let expected: number | undefined;
      for (const [at, writes] of history.entries()) {
        const before = tree.keys();
        // Without a live lease, a deletion is a revocation.
        tree.commit(writes.map((one) => ({ ...one, lease: one.lease && ENDED })));
        const versions = writes.map(({ key }) => [before.get(key), tree.keys().get(key)]);
        if (versions.some(([a, b]) => a !== b && [a, b].some((one) => one?.endsWith("undefined"))))
          expected = tree.revisions[at]!.index;
        if (at === gap) expected = undefined;
      }
      const options = {
        root: "",
        hasMoves: true,
        liveLeasesOf: async () => new Set<string>(),
        shortfallOf: () => null,
      };
      const recent = tree.visit(new RecentChanges(options), gap);
      await recent.finish();

      expect(recent.last?.revision.index).toBe(expected);
      for (const [at, { index }] of tree.revisions.entries()) {
        const isLost = at <= gap && gap < history.length;
        expect(tree.visit(new NamedChange("", true, index), gap).shortfall() !== null).toBe(isLost);
      }
    },
  );
  await fc.assert(property, { numRuns: 1_000, seed: 1 });
});

test("a redo has exactly the keys that were undone after its index", () => {
  const laterWrites = new Map([1, 2, 3].map((index) => [`/${index}`, { index, mayBeUndo: true }]));
  const change = { before: null, after: { value: "", expires: false } };
  const changes = new Map(["/never", ...laterWrites.keys()].map((key) => [key, change]));

  expect([0, 1, 2, 3].map((start) => redoOf(changes, laterWrites, start).size)).toEqual([3, 2, 1, 0]);
});
