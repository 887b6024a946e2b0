// Compares the flat key space with a sorted map, under v2, /kv/ and v3 writes to the same keys.

import { textToBytes } from "@kv/shared/byte-strings";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sampled } from "../../../../testing/support/sampled.mjs";
import { EtcdError } from "../errors.ts";
import type { Store } from "../store.ts";
import {
  ALL,
  apply,
  bytesOf,
  changesSince,
  del,
  FILE,
  newStore,
  put,
  range,
  read,
  textOf,
} from "../../test/support/flat.ts";
import { keyOfStorePath, pathOfKey } from "../key-space/key-mapping.ts";
import type { KeyRange, KeyValue } from "./requests.ts";

type Model = Map<string, KeyValue>;

const NAMES = ["a", "a-", "a0", "", "_x", "..", "~value", "~relative", "~", "é", "\udcc3", "!"];
const key = fc
  .tuple(fc.constantFrom("/", "/", ""), fc.array(fc.constantFrom(...NAMES), { minLength: 1, maxLength: 3 }))
  .map(([start, names]) => start + names.join("/") || "b");
const keyRange = fc.oneof(
  fc.record({ key, rangeEnd: fc.oneof(key, fc.constantFrom("", "\0")) }),
  key.map((start) => ({ key: `${start}/`, rangeEnd: `${start}0` })),
);
const path = fc
  .tuple(key, fc.constantFrom("", "", "/~value", "/_h"))
  .map(([name, suffix]) => `/1${pathOfKey(name)}${suffix}`);
const step = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({ kind: fc.constant("put" as const), keys: fc.uniqueArray(key, { maxLength: 3 }) }),
  },
  fc.record({ kind: fc.constant("delete" as const), keys: keyRange }),
  fc.record({ kind: fc.constant("fill" as const), key }),
  {
    weight: 3,
    arbitrary: fc.record({ kind: fc.constantFrom("set", "mkdir", "refresh", "rm", "replace"), path }),
  },
);

const order = (a: string, b: string): number => Buffer.compare(textToBytes(a), textToBytes(b));
const select = (model: Model, { key: from, rangeEnd: to }: KeyRange): KeyValue[] =>
  [...model.values()]
    .filter((kv) =>
      to === "" ? kv.key === from : order(kv.key, from) >= 0 && (to === "\0" || order(kv.key, to) < 0),
    )
    .toSorted((a, b) => order(a.key, b.key));

/** Returns the value of each key, from the files of the tree. */
function valuesIn(store: Store): Map<string, string> {
  const files = [...store.walk("/1")].filter(({ value, isHidden }) => value !== null && !isHidden);
  return new Map(files.map((file) => [keyOfStorePath(file.path)!, file.value!]));
}

function writeV2(store: Store, kind: string, at: string, value: string): void {
  const write = { path: at, value, ttl: 0, lease: null, owner: null, recursive: true };
  const writes = [
    { ...write, op: "delete" as const },
    { ...write, op: "set" as const },
  ];
  try {
    if (kind === "rm") store.delete(at, { dir: true, recursive: true });
    else if (kind === "replace") store.transact({ checks: [], reads: [], writes, time: 0n });
    else store.set(at, { ...FILE, value, dir: kind === "mkdir", refresh: kind === "refresh" });
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error;
  }
}

/** Every write has a new value, so the values show which keys were written. */
function advance(before: Model, values: Map<string, string>, revision: number): Model {
  const after: Model = new Map();
  for (const [name, value] of values) {
    const old = before.get(name);
    const numbers = { createRevision: old?.createRevision ?? revision, version: (old?.version ?? 0) + 1 };
    after.set(
      name,
      old?.value === value ? old : { key: name, value, ...numbers, modRevision: revision, lease: null },
    );
  }
  return after;
}

test("answers ranges, past reads and watches as a sorted map does", async () => {
  const property = fc.property(
    fc.array(fc.tuple(step, keyRange, fc.nat()), { minLength: 15, maxLength: 30 }),
    (steps) => {
      const store = newStore();
      store.set("/0/version", { ...FILE, value: "" });
      const states = [{ revision: store.index, model: new Map() as Model }];
      for (const [number, [action, query, choice]] of steps.entries()) {
        const { revision: previous, model: before } = states.at(-1)!;
        const value = `v${number}`;
        const frozen = store.freeze();
        const textBefore = textOf(store.freeze());
        let values = new Map([...before].map(([name, kv]) => [name, String(kv.value)]));
        let inside: readonly KeyValue[] | undefined;
        if (action.kind === "put" || action.kind === "fill") {
          const count = choice % 4 === 0 ? 140 : 36;
          const keys =
            action.kind === "put"
              ? action.keys
              : Array.from({ length: count }, (_, i) => `${action.key}/${i}`);
          inside = apply(store, ...keys.map((name) => put(name, value)), range(query)).responses.at(-1)!
            .responseRange!.kvs;
          for (const name of keys) values.set(name, value);
        } else if (action.kind === "delete") {
          const prevKvs = select(before, action.keys);
          const { responses } = apply(store, del(action.keys.key, action.keys.rangeEnd, { prevKv: true }));
          const expected = { header: { revision: store.index }, deleted: prevKvs.length, prevKvs };
          expect(responses).toEqual([{ responseDeleteRange: expected }]);
          for (const kv of prevKvs) values.delete(kv.key);
        } else {
          writeV2(store, action.kind, action.path, value);
          values = valuesIn(store);
        }
        const revision = store.index;
        const model = advance(before, values, revision);
        states.push({ revision, model });

        expect(textOf(frozen) === textBefore).toBe(true);
        expect(valuesIn(store)).toEqual(values);
        expect(read(store, ALL).kvs).toEqual(select(model, ALL));
        expect(inside ?? select(model, query)).toEqual(select(model, query));
        const past = states[choice % states.length]!;
        const [found, limit] = [select(past.model, query), 1 + (choice % 5)];
        expect(read(store, { ...query, limit, revision: past.revision })).toEqual({
          header: { revision },
          kvs: found.slice(0, limit),
          more: found.length > limit,
          count: found.length,
        });
        const changed = select(new Map([...before, ...model]), ALL).filter(
          (kv) => before.get(kv.key) !== model.get(kv.key),
        );
        const gone = { value: "", createRevision: 0, modRevision: revision, version: 0, lease: null };
        const expected = changed.map(({ key: name }) => ({
          isDelete: !model.has(name),
          kv: model.get(name) ?? { key: name, ...gone },
          prevKv: before.get(name) ?? null,
        }));
        const changes = changesSince(store, previous);
        const isOrdered = action.kind === "delete" || action.kind === "rm";
        expect(isOrdered ? changes : changes.toSorted((a, b) => order(a.kv.key, b.kv.key))).toEqual(expected);
        const watched = new Set(select(new Map([...before, ...model]), query).map((kv) => kv.key));
        expect(changesSince(store, previous, query)).toEqual(changes.filter(({ kv }) => watched.has(kv.key)));
      }
      store.checkInvariants();
      const copy = newStore(0);
      copy.recover(bytesOf(store.freeze()));
      copy.checkInvariants();
      expect(read(copy, ALL)).toEqual(read(store, ALL));
      expect(textOf(copy.freeze()) === textOf(store.freeze())).toBe(true);
    },
  );
  await fc.assert(property, { numRuns: sampled(25) });
});
