// Runs random transactions, lease operations and v2 writes against the store and a reference model. The model applies
// writes one by one to a copy and discards the copy on failure, whereas the store validates them in advance.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sampled } from "../../../../testing/support/sampled.mjs";
import { EtcdError } from "../errors.ts";
import type { FrozenStore } from "../snapshot-writer.ts";
import { Store } from "../store.ts";
import { findOverlap } from "./planner.ts";
import type { TxnCheck, TxnWrite } from "./transaction.ts";

const TIME = 1_700_000_000_000_000_000n;

interface Entry {
  readonly value: string | null;
  readonly modifiedIndex: number;
  readonly lease: string | undefined;
}

type Command =
  | { readonly name: "txn"; readonly checks: readonly TxnCheck[]; readonly writes: readonly TxnWrite[] }
  | { readonly name: "grant" | "renew" | "revoke"; readonly id: string; readonly user: string | null }
  | { readonly name: "put" | "remove"; readonly path: string }
  | { readonly name: "tick"; readonly ms: number };

const isAtOrBelow = (path: string, top: string): boolean => path === top || path.startsWith(`${top}/`);

class Model {
  index = 0;
  clockMs = 0;
  nodes = new Map<string, Entry>();
  readonly leases = new Map<string, { deadlineMs: number; owner: string | null }>();

  /** Returns whether the command succeeded. */
  apply(command: Command): boolean {
    if (command.name === "txn") return this.transact(command.checks, command.writes);
    if (command.name === "tick") return this.tick(command.ms);
    if ("path" in command)
      return command.name === "put" ? this.set(command.path, "v2", undefined) : this.remove(command.path);
    const { name, id, user } = command;
    if (name === "grant" ? this.leases.has(id) : !this.mayUse(id, user)) return false;
    const owner = name === "grant" ? user : (this.leases.get(id)?.owner ?? null);
    if (name === "revoke") this.end(id);
    else this.leases.set(id, { deadlineMs: this.clockMs + 2_000, owner });
    return true;
  }

  transact(checks: readonly TxnCheck[], writes: readonly TxnWrite[]): boolean {
    const before = { index: this.index, nodes: new Map(this.nodes) };
    const done: TxnWrite[] = [];
    if (checks.every((check) => this.holds(check)) && writes.every((write) => this.write(write, done)))
      return true;
    Object.assign(this, before);
    return false;
  }

  holds({ path, exists, value }: TxnCheck): boolean {
    if (exists !== null && exists !== this.nodes.has(path)) return false;
    return value === null || this.nodes.get(path)?.value === value;
  }

  write(write: TxnWrite, done: TxnWrite[]): boolean {
    const { op, value, lease, owner, recursive } = write;
    const path = op === "append" ? `${write.path}/${String(this.index + 1).padStart(20, "0")}` : write.path;
    for (const other of done) {
      const isReplaced = other.op === "delete" && other.recursive;
      if (isAtOrBelow(path, other.path) ? !isReplaced : isAtOrBelow(other.path, path)) return false;
    }
    done.push({ ...write, path });
    if (op !== "delete")
      return (lease === null || this.mayUse(lease, owner)) && this.set(path, value, lease ?? undefined);
    if (this.nodes.get(path)?.value === null && !recursive) return false;
    this.remove(path);
    return true;
  }

  set(path: string, value: string, lease: string | undefined): boolean {
    const parents = [...path.matchAll(/(?<=.)\//g)].map(({ index }) => path.slice(0, index));
    if (this.nodes.get(path)?.value === null) return false;
    if (parents.some((parent) => typeof this.nodes.get(parent)?.value === "string")) return false;
    const modifiedIndex = ++this.index;
    for (const parent of parents)
      if (!this.nodes.has(parent)) this.nodes.set(parent, { value: null, modifiedIndex, lease: undefined });
    this.nodes.set(path, { value, modifiedIndex, lease });
    return true;
  }

  remove(path: string): boolean {
    if (!this.nodes.has(path)) return false;
    for (const key of this.nodes.keys()) if (isAtOrBelow(key, path)) this.nodes.delete(key);
    this.index++;
    return true;
  }

  mayUse(id: string, user: string | null): boolean {
    const owner = this.leases.get(id)?.owner;
    return owner !== undefined && (owner === null || user === null || owner === user);
  }

  tick(ms: number): boolean {
    this.clockMs += ms;
    for (const [id, { deadlineMs }] of this.leases) if (deadlineMs <= this.clockMs) this.end(id);
    return true;
  }

  end(id: string): void {
    for (const [path, { lease }] of this.nodes) if (lease === id) this.remove(path);
    this.leases.delete(id);
  }
}

function apply(store: Store, command: Command): boolean {
  if (command.name === "txn") return store.transact({ ...command, reads: [], time: TIME }).failure === null;
  if (command.name === "tick") return store.leases.advanceClock(command.ms) >= 0;
  if ("id" in command) {
    const { name, id, user } = command;
    return (
      typeof (name === "grant" ? store.leases.grant(id, 1, user) : store.leases[name](id, user)) !== "string"
    );
  }
  try {
    if (command.name === "remove") store.delete(command.path, { dir: true, recursive: true });
    else store.set(command.path, { dir: false, value: "v2", expiration: null, refresh: false });
    return true;
  } catch (error) {
    if (error instanceof EtcdError) return false;
    throw error;
  }
}

function nodesOf(store: Store): Map<string, Entry> {
  const nodes = [...store.walk("/")].slice(1);
  return new Map(
    nodes.map(({ path, value, modifiedIndex }) => [
      path,
      { value, modifiedIndex, lease: store.peekNode(path)?.lease },
    ]),
  );
}

function encode(frozen: FrozenStore): string {
  return Buffer.concat([...frozen.slices()].filter((chunk) => chunk !== null)).toString();
}

const newStore = (): Store => new Store({ now: () => TIME });

const anyPath = fc
  .array(fc.constantFrom("a", "b", "c", "00000000000000000003"), { minLength: 1, maxLength: 3 })
  .map((names) => `/${names.join("/")}`);
const anyId = fc.constantFrom("000000000000000a", "000000000000000b");
const anyUser = fc.constantFrom(null, "alice", "bob");
const anyValue = fc.constantFrom("", "x");
const anyCheck = fc.record({
  path: anyPath,
  exists: fc.constantFrom(null, false, true),
  value: fc.option(anyValue, { freq: 2 }),
  modifiedIndex: fc.constant(null),
  createdIndex: fc.constant(null),
});
const anyWrite = fc.record({
  op: fc.constantFrom("set", "set", "append", "delete"),
  path: anyPath,
  value: anyValue,
  ttl: fc.constant(0),
  lease: fc.option(anyId, { freq: 2 }),
  owner: anyUser,
  recursive: fc.boolean(),
});
const anyTxn = fc.record({
  name: fc.constant("txn"),
  checks: fc.oneof(fc.constant([]), fc.constant([]), fc.array(anyCheck, { maxLength: 2 })),
  writes: fc.array(anyWrite, { minLength: 1, maxLength: 4 }),
});
const anyCommand: fc.Arbitrary<Command> = fc.oneof(
  { arbitrary: anyTxn, weight: 6 },
  { arbitrary: fc.record({ name: fc.constant("grant"), id: anyId, user: anyUser }), weight: 2 },
  fc.record({ name: fc.constantFrom("renew", "revoke"), id: anyId, user: anyUser }),
  fc.record({ name: fc.constantFrom("put", "remove"), path: anyPath }),
  fc.record({ name: fc.constant("tick"), ms: fc.constantFrom(500, 1_000) }),
);
const anyCommands = fc.array(anyCommand, { minLength: 30, maxLength: 50 });
const seed = Number(process.env["KV_SEED"] ?? 47);

test("a transaction applies all of its writes, or changes no node and no index", async () => {
  await fc.assert(
    fc.property(anyCommands, (commands) => {
      const [store, model] = [newStore(), new Model()];
      for (const command of commands) {
        const isApplied = apply(store, command);
        expect(isApplied).toBe(model.apply(command));
        expect(store.index).toBe(model.index);
        expect(nodesOf(store)).toEqual(model.nodes);
        if (isApplied && command.name === "txn") expect(findOverlap(command.writes)).toBeNull();
      }
      expect(store.leases.all().map(({ id }) => id)).toEqual([...model.leases.keys()]);
      store.checkInvariants();
    }),
    { seed, numRuns: sampled(120) },
  );
});

test("a store restored from the snapshot at any point behaves like the original", async () => {
  await fc.assert(
    fc.property(anyCommands, (commands) => {
      const store = newStore();
      // Every view is encoded only after all writes, so it must have saved what they overwrote.
      const steps = commands.map((command) => ({ frozen: store.freeze(), isApplied: apply(store, command) }));
      const final = encode(store.freeze());
      for (const [start, { frozen }] of steps.entries()) {
        const restored = newStore();
        restored.recover(Buffer.from(encode(frozen)));
        const outcomes = commands.slice(start).map((command) => apply(restored, command));
        expect(outcomes).toEqual(steps.slice(start).map(({ isApplied }) => isApplied));
        expect(encode(restored.freeze())).toBe(final);
        expect(restored.treeBytes).toBe(store.treeBytes);
      }
    }),
    { seed, numRuns: sampled(6) },
  );
});
