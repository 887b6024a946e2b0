import { parseNodeId } from "@kv/raft/codec";
import { Store } from "@kv/store";
import { expect, test } from "vitest";
import { NAMESPACES } from "../cluster/cluster.ts";
import { newMember } from "../cluster/member.ts";
import { advanceUntil, ManualClock, rememberingLogger, StoppableDisk } from "../../test/support/server.ts";
import { StateVerifier } from "./state-verifier.ts";

const FILE = { dir: false, value: "v", expiration: null, refresh: false };

/** Three verifiers whose stores hold /1/key. A proposal is applied on all members that are not `paused`. */
function setUp() {
  const clock = new ManualClock();
  const lines: string[] = [];
  const state = { down: new Set<string>(), paused: new Set<string>(), ids: ["a", "b", "c"], proposals: 0 };
  const member = (id: string) => {
    const store = new Store({ namespaces: NAMESPACES, now: () => 0n });
    store.set("/1/key", FILE);
    let index = 0;
    const verifier: StateVerifier = new StateVerifier({
      id: parseNodeId(id),
      clock,
      logger: rememberingLogger(lines),
      freeze: () => store.freeze(),
      appliedIndex: () => index,
      members: () => state.ids.map((one) => newMember(parseNodeId(one), [])),
      fetchReport: async (peer, raftIndex) =>
        state.down.has(peer.id)
          ? null
          : JSON.stringify(all.find((one) => one.id === peer.id)?.verifier.report(raftIndex)),
      propose: async () => {
        state.proposals++;
        for (const one of all) if (!state.paused.has(one.id) && state.ids.includes(one.id)) one.apply();
        throw new Error("a SYNC entry has no result");
      },
    });
    const apply = (): void => {
      index++;
      verifier.hashRequested();
    };
    return { id, store, verifier, apply };
  };
  const all = [member("a"), member("b"), member("c")] as const;
  const disk = new StoppableDisk();
  const wait = (ms: number): Promise<void> => {
    const endMs = clock.now() + ms;
    return advanceUntil({ clock, disk }, () => clock.now() >= endMs);
  };
  const verify = async (ms = 500) => (await Promise.all([all[0].verifier.verify(), wait(ms)]))[0];
  return { all, state, lines, clock, wait, verify };
}

test("ignores counters, and pins the hash, which must not change between releases", async () => {
  const { all, verify } = setUp();
  all[1].store.get("/1/key", { recursive: false, sorted: false });
  all[2].store.skipTo(1); // clears the history
  const hash = "275663634d3fd0b6b84097b7ad9b8cb370a4ef35cb8dcd826a02fe483bfb2af9";
  expect(await verify()).toStrictEqual({ raftIndex: 1, equal: true, members: { a: hash, b: hash, c: hash } });
});

test.each<[string, (store: Store) => unknown]>([
  ["value", (store) => store.set("/1/key", { ...FILE, value: "w" })],
  ["expiration", (store) => store.set("/1/key", { ...FILE, expiration: 2n * 10n ** 18n })],
  ["modified index", (store) => store.skipTo(2)],
  ["hidden key", (store) => store.set("/1/_hidden", FILE)],
  ["lease", (store) => [store.set("/1/key", FILE), store.leases.grant("00000000000000a1", 5, null)]],
  ["store index", (store) => [store.set("/1/key", FILE), store.skipTo(3)]],
])("every member reports a different %s", async (_, change) => {
  const { all, lines, verify } = setUp();
  for (const { store } of all.slice(0, 2)) store.set("/1/key", FILE);
  change(all[2].store);
  const { equal, members } = await verify();
  expect([equal, members["a"] === members["b"], members["a"] === members["c"]]).toStrictEqual([
    false,
    true,
    false,
  ]);
  expect(all.map(({ verifier }) => verifier.hasMismatch)).toStrictEqual([true, true, true]);
  expect(lines.filter((line) => line.includes("code=state-mismatch"))).toHaveLength(3);
});

test("keeps a mismatch while the member is unreachable, and clears it once the member is removed", async () => {
  const { all, state, verify } = setUp();
  all[2].store.set("/1/other", FILE);
  await verify();
  state.down.add("c");
  expect(await verify()).toMatchObject({ equal: false, members: { c: null } });
  expect(all[1].verifier.hasMismatch).toBe(true);
  state.ids = ["a", "b"];
  expect(await verify()).toMatchObject({ equal: true });
  expect(all[1].verifier.hasMismatch).toBe(false);
});

test("waits for a lagging member, and compares at the entry's index although writes continue", async () => {
  const { all, state, wait } = setUp();
  state.paused.add("c");
  const comparison = all[0].verifier.verify();
  all[0].store.set("/1/later", FILE);
  await wait(5_000);
  all[2].apply();
  await wait(500);
  expect((await comparison).equal).toBe(true);
});

test("gives up on a member that never reaches the entry, without reporting a mismatch", async () => {
  const { all, state, verify } = setUp();
  state.paused.add("c");
  expect(await verify(31_000)).toMatchObject({ equal: false, members: { c: null } });
  expect(all[0].verifier.hasMismatch).toBe(false);
});

test("counts the interval from the last comparison that any member started", async () => {
  const { all, state, clock, verify } = setUp();
  clock.advance(9_000);
  await verify();
  clock.advance(9_000);
  all[1].verifier.maybeVerify(10_000);
  expect(state.proposals).toBe(1);
  clock.advance(500);
  all[1].verifier.maybeVerify(10_000);
  all[1].verifier.maybeVerify(10_000);
  expect(state.proposals).toBe(2);
});
