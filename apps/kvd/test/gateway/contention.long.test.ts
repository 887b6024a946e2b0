// Races each kind of check, read and write against each kind of concurrent change, on a real etcd 3. A transaction
// must have a member's outcome, and must not conflict with changes to keys that it does not name.

import type { TxnCheck, TxnWrite } from "@kv/store";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { ContendingGateways, outcomesOf, serialStore } from "../gateway-contention.ts";
import type { Observed, Race, Txn } from "../gateway-contention.ts";

const WRITE = { value: "", ttl: 0, lease: null, owner: null, recursive: false };
const set = (path: string, value = "mine"): TxnWrite => ({ ...WRITE, op: "set", path, value });
const append = (path: string, value = "mine"): TxnWrite => ({ ...WRITE, op: "append", path, value });
const remove = (path: string): TxnWrite => ({ ...WRITE, op: "delete", path });
const clear = (path: string): TxnWrite => ({ ...remove(path), recursive: true });
const check = (path: string, fields: Partial<TxnCheck>): Partial<Txn> => ({
  checks: [{ path, exists: null, value: null, modifiedIndex: null, createdIndex: null, ...fields }],
});
const parentOf = (path: string): string => path.slice(0, path.lastIndexOf("/"));
const times = <T>(length: number, make: (i: number) => T): T[] => Array.from({ length }, (_, i) => make(i));

const STATES: Record<string, (key: string) => TxnWrite[]> = {
  "no parent": () => [],
  "no key": (key) => [set(`${key}-neighbor`)],
  "a file": (key) => [set(key, "old")],
  "a directory": (key) => [set(`${key}/child`, "old")],
};

const RIVALS: Record<string, (key: string) => TxnWrite[]> = {
  "writes nothing": () => [],
  "sets the key": (key) => [set(key, "new")],
  "sets the same value": (key) => [set(key, "old")],
  "deletes the key": (key) => [clear(key)],
  "replaces the key with a file": (key) => [clear(key), set(key, "new")],
  "replaces the key with a directory": (key) => [clear(key), set(`${key}/child`, "new")],
  "leaves an empty directory": (key) => [clear(key), set(`${key}/child`), remove(`${key}/child`)],
  "appends after another write": (key) => [set(`${key}-neighbor`), append(key, "new")],
  "deletes the parent": (key) => [clear(parentOf(key))],
  "replaces the parent with a file": (key) => [clear(parentOf(key)), set(parentOf(key), "new")],
};

const PARTS: Record<string, (key: string, observed: Observed) => Partial<Txn>> = {
  "a read": (key) => ({ reads: [key] }),
  "a check for existence": (key) => check(key, { exists: true }),
  "a check for absence": (key) => check(key, { exists: false }),
  "a check for the old value": (key) => check(key, { value: "old" }),
  "a check for the new value": (key) => check(key, { value: "new" }),
  "a check for the old modifiedIndex": (key, { before }) =>
    check(key, { modifiedIndex: before.modifiedIndex }),
  "a check for the new modifiedIndex": (key, { after }) => check(key, { modifiedIndex: after.modifiedIndex }),
  "a check for the old createdIndex": (key, { before }) => check(key, { createdIndex: before.createdIndex }),
  "a check for the new createdIndex": (key, { after }) => check(key, { createdIndex: after.createdIndex }),
  "a read and a check of one key": (key) => ({ reads: [key], ...check(key, { exists: true }) }),
  "a set": (key) => ({ writes: [set(key)] }),
  "a set below the key": (key) => ({ writes: [set(`${key}/mine`)] }),
  "an append": (key) => ({ writes: [append(key)] }),
  "two appends": (key) => ({ writes: [append(key, "first"), append(key, "second")] }),
  "a delete": (key) => ({ writes: [remove(key)] }),
  "a recursive delete": (key) => ({ writes: [clear(key)] }),
  "a replacement": (key) => ({ writes: [clear(key), set(`${key}/mine`)] }),
};

/** What else the transaction contains. Each takes a different path to etcd. */
const CONTEXTS: Record<string, (directory: string) => Partial<Txn>> = {
  alone: () => ({}),
  "with a write": (directory) => ({ writes: [set(`${directory}/anchor`, "committed")] }),
  "with a write that has no effect": (directory) => ({ writes: [remove(`${directory}/missing`)] }),
  "with more compares than etcd's limit": (directory) => ({
    writes: [
      set(`${directory}/anchor`, "committed"),
      ...times(44, (i) => remove(`${directory}/missing-${i}`)),
    ],
  }),
};

/** Transactions of the documented size in a directory whose subdirectories 0 to 119 each have the key `old`. */
const BATCHES: Record<string, (directory: string) => Partial<Txn>> = {
  "new keys in one directory": (at) => ({ writes: times(127, (i) => set(`${at}/0/${i}`)) }),
  "new keys in many directories": (at) => ({ writes: times(120, (i) => set(`${at}/${i}/new`)) }),
  "new directories": (at) => ({ writes: times(60, (i) => set(`${at}/new-${i}/new`)) }),
  deletes: (at) => ({ writes: times(60, (i) => remove(`${at}/${i}/old`)) }),
  "deletes of missing keys": (at) => ({ writes: times(120, (i) => remove(`${at}/0/${i}`)) }),
  "checks, reads, sets and deletes": (at) => ({
    checks: times(128, (i) => check(`${at}/0/${i}`, { exists: false }).checks![0]!),
    reads: times(128, (i) => `${at}/1/${i}`),
    writes: times(
      90,
      (i) => [remove(`${at}/${i}/old`), set(`${at}/${i}/old`), set(`${at}/${i}/new`)][i % 3]!,
    ),
  }),
};

function merged(...parts: Partial<Txn>[]): Txn {
  return {
    checks: parts.flatMap(({ checks = [] }) => checks),
    reads: parts.flatMap(({ reads = [] }) => reads),
    writes: parts.flatMap(({ writes = [] }) => writes),
  };
}

describe.runIf(isInstalled("etcd", ["--version"]))("a gateway whose mirror is stale", () => {
  const stack = new AsyncDisposableStack();
  let gateways: ContendingGateways;
  let directoryCount = 0;
  const newDirectory = (): string => `/1/${directoryCount++}`;

  beforeAll(async () => {
    gateways = await ContendingGateways.start(stack);
  });
  afterAll(() => stack.disposeAsync());

  async function expectSerialOutcomes(races: readonly Race[]): Promise<void> {
    expect(await outcomesOf(gateways, races)).toEqual(await outcomesOf(serialStore(), races));
  }

  describe.each(Object.entries(PARTS))("gives a member's outcome for %s", (_part, part) => {
    test.each(Object.entries(CONTEXTS))("%s", async (_context, context) => {
      const races = Object.entries(STATES).flatMap(([state, setup]) =>
        Object.entries(RIVALS).map(([change, rival]): Race => {
          const directory = newDirectory();
          const key = `${directory}/parent/key`;
          return {
            name: `there is ${state}, and the rival ${change}`,
            directory,
            key,
            setup: [set(`${directory}/anchor`), ...setup(key)],
            rival: rival(key),
            txn: (observed) => merged(context(directory), part(key, observed)),
          };
        }),
      );

      await expectSerialOutcomes(races);
    });
  });

  test.each(Object.entries(BATCHES))(
    "commits %s in one attempt despite new neighbors",
    async (name, batch) => {
      const directory = newDirectory();
      const neighbors = ["file", "directory/file", "new-1.5/file", "0/5-", "0/5.a/file", "0/500", "7/newer"];

      await expectSerialOutcomes([
        {
          name,
          directory,
          key: directory,
          setup: times(120, (i) => set(`${directory}/${i}/old`, "old")),
          rival: neighbors.map((neighbor) => set(`${directory}/${neighbor}`, "new")),
          txn: () => merged(batch(directory)),
        },
      ]);

      expect(gateways.attempts).toBe(1);
    },
  );

  test("notices a conflict at any position of a large transaction", async () => {
    const races = times(120, (position): Race => {
      const directory = newDirectory();
      return {
        name: `position ${position}`,
        directory,
        key: directory,
        setup: [set(`${directory}/anchor`)],
        rival: [set(`${directory}/${position}`, "new")],
        txn: () =>
          merged({ reads: times(120, (i) => `${directory}/${i}`), writes: [set(`${directory}/anchor`)] }),
      };
    });

    await expectSerialOutcomes(races);
  });
});
