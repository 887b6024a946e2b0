import { text } from "node:stream/consumers";
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { Store } from "../store.ts";
import type { FrozenStore } from "../snapshot-writer.ts";
import { SESSION_LIMITS, SessionTable, type WriteId } from "./session-table.ts";

const BARE: WriteId = {
  session: "s",
  number: 1,
  firstPending: 1,
  since: null,
  user: null,
  headSum: 1,
  bodySum: 2,
};

function newStore(featureLevel = 4): Store {
  return Object.assign(new Store({ namespaces: ["/1"], now: () => 0n }), { featureLevel });
}

function bytesOf(frozen: FrozenStore): Buffer {
  return Buffer.concat([...frozen.slices()].filter((chunk) => chunk !== null));
}

function restored(frozen: FrozenStore): Store {
  const store = newStore(0);
  store.recover(bytesOf(frozen));
  return store;
}

function lowerLimits(limits: Partial<typeof SESSION_LIMITS>): void {
  const usual = { ...SESSION_LIMITS };
  Object.assign(SESSION_LIMITS, limits);
  onTestFinished(() => void Object.assign(SESSION_LIMITS, usual));
}

function pass(table: SessionTable, fromMs: number, durationMs: number): void {
  for (let atMs = fromMs; atMs <= fromMs + durationMs; atMs += 500) table.advanceClock(atMs);
}

const step = fc.record({
  kind: fc.constantFrom(
    "begin",
    "begin",
    "deliver",
    "deliver",
    "deliver",
    "end",
    "tick",
    "snapshot",
    "backup",
  ),
  pick: fc.nat(),
  sizeBytes: fc.integer({ min: 2_000, max: 6_000 }),
});

test("applies no write twice, whatever the table forgets, and neither a snapshot nor a backup changes which", async () => {
  lowerLimits({ sessionBytes: 1_500, outcomeBytes: 9_000, idleMs: 3_000 });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 150, size: "max" }), (steps) => {
      const reference = newStore();
      let [copy, backup] = [newStore(), newStore()];
      const clients = ["a", "b", "c", "d", "e"].map((session) => ({
        session,
        next: 1,
        pending: new Set<number>(),
      }));
      const sent: WriteId[] = [];
      const applied = new Set<WriteId>();
      let timeMs = 0;
      for (const { kind, pick, sizeBytes } of steps) {
        const client = clients[pick % clients.length]!;
        const write = sent[pick % sent.length];
        if (kind === "begin") {
          const [{ session, pending }, number] = [client, client.next++];
          const firstPending = Math.min(...pending.add(number));
          const since = reference.sessions.position;
          sent.push({ ...BARE, session, number, firstPending, since, user: pick % 2 ? "é\udc80" : null });
          expect(reference.sessions.find(sent.at(-1)!)).toBeNull();
        } else if (kind === "end") client.pending.delete(Math.min(...client.pending));
        else if (kind === "snapshot") copy = restored(copy.freezeWithLog());
        else if (kind === "backup") backup = restored(reference.freezeWithout("/0/secret"));
        else if (kind === "tick") {
          timeMs += sizeBytes % 1_800;
          for (const { sessions } of [reference, copy, backup]) sessions.advanceClock(timeMs);
        } else if (write !== undefined) {
          const content = `"${write.session}\\${write.number}`;
          const found = reference.sessions.find(write);
          expect(copy.sessions.find(write)).toEqual(found);
          expect(backup.sessions.find(write) === null).toBe(found === null);
          expect(found).not.toBe("conflict");
          if (typeof found === "string") continue;
          expect(found?.content).toBe(applied.has(write) ? content : undefined);
          if (found !== null) continue;
          applied.add(write);
          for (const { sessions } of [reference, copy, backup]) sessions.record(write, content, sizeBytes, 0);
        }
        reference.checkInvariants();
        copy.checkInvariants();
      }
      expect(bytesOf(copy.freezeRaw()).toString()).toBe(bytesOf(reference.freezeRaw()).toString());
    }),
  );
});

test("a million short sessions stay within the limits, and none is rejected", () => {
  const table = new SessionTable();
  const limitBytes = SESSION_LIMITS.sessionBytes + SESSION_LIMITS.outcomeBytes;
  let [rejectedCount, peakBytes] = [0, 0];
  for (let count = 0; count < 1_000_000; count++) {
    // Each client has read its position a thousand writes ago.
    const write = { ...BARE, session: String(count), since: Math.max(0, count - 1_000) };
    if (table.find(write) !== null) rejectedCount++;
    table.record(write, "", 600, 0);
    peakBytes = Math.max(peakBytes, table.sizeBytes);
  }

  expect(rejectedCount).toBe(0);
  expect(peakBytes).toBeLessThanOrEqual(limitBytes);
  expect(peakBytes).toBeGreaterThan(0.99 * limitBytes);
  table.checkInvariants();
});

test("a session that loses its outcomes still accepts its other writes", () => {
  const table = new SessionTable();
  table.record({ ...BARE, number: 2, since: 0 }, "", SESSION_LIMITS.outcomeBytes + 1, 0);

  expect([1, 2, 3].map((number) => table.find({ ...BARE, number, since: 0 }))).toEqual([
    null,
    "forgotten",
    null,
  ]);
});

test("large outcomes displace only each other", () => {
  const table = new SessionTable();
  const [small, large] = [BARE, { ...BARE, number: 2 }];
  table.record(small, "small", 4_096, 0);
  table.record(large, "large", 4_097, 0);

  table.record({ ...BARE, session: "other" }, "", SESSION_LIMITS.outcomeBytes, 0);

  expect([table.find(small), table.find(large)]).toMatchObject([{ content: "small" }, "forgotten"]);
});

test("a session that outlives others accepts a write from before their end", () => {
  const table = new SessionTable();
  table.record({ ...BARE, session: "other" }, "", 1, 0);
  pass(table, 0, SESSION_LIMITS.idleMs / 2);
  table.record({ ...BARE, since: 0 }, "", 1, 0);
  pass(table, SESSION_LIMITS.idleMs / 2, SESSION_LIMITS.idleMs * 0.75);

  expect(table.find({ ...BARE, number: 2, since: 0 })).toBeNull();
  expect(table.find({ ...BARE, session: "new", since: 0 })).toBe("outdated");
});

test("a session ends after its idle time, and not after a jump of the leader's clock", () => {
  const table = new SessionTable();
  table.record(BARE, "", 1, 77);
  for (const leaderMs of [1e12, 0, 2e12]) table.advanceClock(leaderMs);
  pass(table, 0, SESSION_LIMITS.idleMs - 3_000);
  expect(table.size).toBe(1);

  pass(table, 0, 3_000);

  expect([table.size, table.sizeBytes, table.horizonLocalMs]).toEqual([0, 0, 77]);
  expect([0, 1, 2].map((since) => table.find({ ...BARE, since }))).toEqual(["outdated", null, "outdated"]);
});

test.each<[Partial<WriteId>, boolean]>([
  [{ user: "bob" }, false],
  [{ user: "" }, false],
  [{ user: "bob", number: 2 }, false],
  [{ headSum: 9 }, false],
  [{ bodySum: 9 }, false],
  [{ bodySum: null }, true],
  [{ user: null }, true],
])("a copy with %j matches: %j", (changes, matches) => {
  const table = new SessionTable();
  table.record({ ...BARE, user: "alice" }, "secret", 1, 0);

  const found = table.find({ ...BARE, user: "alice", ...changes });

  expect(found).toEqual(matches ? expect.objectContaining({ content: "secret" }) : "conflict");
});

test("a session belongs to the first user or guest that writes in it, also after a snapshot", async () => {
  const write = fc.record({ user: fc.constantFrom(null, "", "alice", "bob"), isRestored: fc.boolean() });
  await fc.assert(
    fc.property(fc.array(write), (writes) => {
      let store = newStore();
      let owner: string | null = null;
      for (const [number, { user, isRestored }] of writes.entries()) {
        const id = { ...BARE, number, firstPending: 0, user };
        const isForeign: boolean = owner !== null && user !== null && user !== owner;
        expect(store.sessions.find(id)).toBe(isForeign ? "conflict" : null);
        if (isForeign) continue;
        store.sessions.record(id, "", 1, 0);
        owner ??= user;
        if (isRestored) store = restored(store.freezeRaw());
        store.checkInvariants();
      }
    }),
  );
});

test.each<[string, (store: Store) => Store]>([
  ["skipTo", (store) => (store.skipTo(store.index), store)],
  ["a view with another index", (store) => restored(store.freezeRaw(store.index + 1))],
])("%s ends all sessions, and rejects their repeats", (_, recover) => {
  const store = newStore();
  store.sessions.record({ ...BARE, since: 0 }, "secret", 1, 0);

  const { sessions } = recover(store);

  expect(sessions.size).toBe(0);
  expect([0, 1].map((since) => sessions.find({ ...BARE, since }))).toEqual(["outdated", "outdated"]);
  expect(sessions.find({ ...BARE, since: sessions.position })).toBeNull();
});

test("a backup has no outcome", () => {
  const store = newStore();
  store.sessions.record({ ...BARE, since: 0 }, "old value", 1, 0);

  const backup = store.freezeWithout("/0/secret");

  expect(bytesOf(backup).includes("old value")).toBe(false);
});

test("a store below level 4 has the same table before and after a snapshot", () => {
  const store = newStore(3);
  store.skipTo(1_000);

  expect(bytesOf(store.freezeRaw(2_000)).includes("Sessions")).toBe(false);
  expect(store.sessions.save()).toEqual(restored(store.freezeRaw()).sessions.save());
});

test("the state hash covers the outcomes as of the view", async () => {
  const store = newStore();
  store.sessions.record(BARE, "first", 1, 0);
  const frozen = store.freezeRaw();
  store.sessions.record({ ...BARE, number: 2, firstPending: 2 }, "second", 1, 0);

  const state = await text(frozen.encode({ pause: () => Promise.resolve(), stateOnly: true }));

  expect(state).toMatch(/"Number":1,[^}]*"Outcome":"first"}]$/);
});
