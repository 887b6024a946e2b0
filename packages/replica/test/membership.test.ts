// Runs the membership procedures of the README and the guide.

import { join } from "node:path";
import { connect, createServer } from "node:net";
import { pipeline } from "node:stream";
import { ConfChangeType, EntryType } from "@kv/raft";
import { encodeConfChange } from "@kv/raft/codec";
import { openStorage } from "@kv/wal";
import { expect, test, vi } from "vitest";
import { readIdentity } from "../src/identity.ts";
import { forceNewCluster } from "../src/index.ts";
import { linesOf, PATIENT, Site, type Member } from "./cluster.test.support.ts";

const JOIN = { join: true, joinTimeoutMs: 60_000 };
const POLL = { timeout: 60_000 };

const votersOf = ({ replica }: Member): string[] =>
  replica.members.flatMap(({ id, isLearner }) => (isLearner ? [] : id)).toSorted();

test("grows from one member to three, and replaces the first member's lost disk under the same name", async () => {
  const site = new Site();
  const members = await site.addresses(["a", "b", "c"]);
  const { a } = await site.startAll({ a: members.a });
  for (let i = 0; i < 25; i++) await a.replica.propose(`line ${i}`, PATIENT);
  const [b, c] = await Promise.all([site.start("b", members, JOIN), site.start("c", members, JOIN)]);
  await expect
    .poll(() => [b, c].map(votersOf), POLL)
    .toEqual([
      ["a", "b", "c"],
      ["a", "b", "c"],
    ]);
  await a.replica.stop();
  site.wipe("a");

  await expect(site.start("a", members)).rejects.toThrow("a has run before, but has no WAL");
  await expect(site.start("a", members, JOIN)).rejects.toThrow("a is already a member: remove it first");
  await c.replica.removeMember("a", PATIENT);
  const again = await site.start("a", members, JOIN);
  await again.replica.ready();

  expect(again.machine.lines).toHaveLength(26);
  expect(votersOf(again)).toEqual(["a", "b", "c"]);
  expect(await again.replica.propose("back", PATIENT)).toBe(27);
  expect(again.machine.restoreCount).toBeGreaterThan(0);
  expect(again.replica.node.id).not.toBe(a.replica.node.id);
  await expect.poll(() => votersOf(b), POLL).toEqual(["a", "b", "c"]);

  await again.replica.stop();
  site.wipe("a", "member");
  await expect(site.start("a", members, JOIN)).rejects.toThrow("this member has lost its WAL");
});

test("a member that was removed while offline stops when it restarts", async () => {
  const site = new Site();
  const members = await site.addresses(["a", "b", "c"]);
  const { a, b, c } = await site.startAll(members);
  await c.replica.stop();
  await a.replica.removeMember("c", PATIENT);
  await linesOf(b);

  const { replica } = await site.start("c", members);

  expect(await replica.stopped).toBe("removed");
  site.wipe("c");
  await expect(site.start("c", members)).rejects.toThrow("c was removed");
});

test("finds members whose addresses change, one at a time or all together", async () => {
  const site = new Site();
  const { a, c } = await site.startAll(await site.addresses(["a", "b", "c"]));
  await c.replica.stop();

  const moved = await site.addresses(["c"]);
  await (await site.start("c", moved)).replica.propose("moved", PATIENT);
  await linesOf(a);
  expect(a.replica.members.find(({ id }) => id === "c")?.address).toBe(moved.c);

  await site.stopAll();
  const { b } = await site.startAll(await site.addresses(["a", "b", "c"]));
  expect(await linesOf(b)).toHaveLength(7);
});

test("a member with a wrong list is rejected, or cannot affect the cluster if it started first", async () => {
  const site = new Site();
  const { d, ...members } = await site.addresses(["a", "b", "c", "d"]);
  const wrong = await site.start("d", { ...members, d });
  const { a } = await site.startAll(members);

  await expect.poll(() => site.codes, POLL).toContain("cluster-id-mismatch");
  expect(votersOf(a)).toEqual(["a", "b", "c"]);
  expect(wrong.replica.node.status()).toMatchObject({ term: 1, lead: "0" });

  await wrong.replica.stop();
  site.wipe("d");
  await expect(site.start("d", { ...members, d })).rejects.toThrow("was created with different members");
  const other = site.start("d", { ...members, d }, { ...JOIN, cluster: "other" });
  await expect(other).rejects.toThrow("belongs to cluster test, not to other");
});

test("recovers from quorum loss", async () => {
  const site = new Site();
  const members = await site.addresses(["a", "b", "c"]);
  await linesOf((await site.startAll(members)).b);
  await site.stopAll();

  await forceNewCluster({ cluster: "test", id: "b", dir: join(site.root, "b") });

  const b = await site.start("b", members);
  expect(await b.replica.propose("alone", PATIENT)).toBe(4);
  site.wipe("a");
  expect(await linesOf(await site.start("a", members, JOIN))).toHaveLength(4);
});

test("forceNewCluster rejects a running, removed or other member, and a directory without one", async () => {
  const site = new Site();
  const { a, b } = await site.startAll(await site.addresses(["a", "b"]));
  const force = (id: string, dir = id): Promise<void> =>
    forceNewCluster({ cluster: "test", id, dir: join(site.root, dir) });
  await b.replica.transferLeader("b", PATIENT);
  await b.replica.removeMember("b", PATIENT);
  await b.replica.stopped;

  await expect(force("a")).rejects.toMatchObject({ code: "E_LOCKED" });
  await a.replica.stop();
  await expect(force("b")).rejects.toThrow("b was removed");
  await expect(force("b", "a")).rejects.toThrow("belongs to member a");
  await expect(force("a", "missing")).rejects.toThrow("does not exist");
  await expect(force("a", ".")).rejects.toThrow("is not a member's data directory");
});

test("forceNewCluster counts a removal of the survivor that is not committed yet", async () => {
  const site = new Site();
  await site.startAll(await site.addresses(["a", "b"]));
  await site.stopAll();
  const survivor = { cluster: "test", id: "a", dir: join(site.root, "a") };
  const { nodeId, clusterId } = (await readIdentity(survivor))!;
  const { stable, memory } = await openStorage(survivor.dir, { nodeId, clusterId });
  const { hardState } = memory.initialState();
  const data = encodeConfChange({ id: nodeId, type: ConfChangeType.RemoveNode, nodeId, context: null });
  const entry = { type: EntryType.ConfChange, term: hardState.term, index: memory.lastIndex() + 1, data };
  await stable.save({ hardState, entries: [entry], snapshot: null, mustSync: true });
  await stable.close();

  await expect(forceNewCluster(survivor)).rejects.toThrow("a was removed");
});

test("while a member is down, another can move, and a removal that loses quorum is rejected", async () => {
  const site = new Site();
  const { a, b, c } = await site.startAll(await site.addresses(["a", "b", "c"]));
  await c.replica.stop();
  await b.replica.stop();
  await expect.poll(() => a.replica.leader, POLL).toBeNull();

  const { replica } = await site.start("b", await site.addresses(["b"]));

  expect(await replica.propose("moved", PATIENT)).toBe(4);
  await expect(replica.removeMember("a", PATIENT)).rejects.toThrow("would lose quorum: no response from c");
});

test.for(["kept", "emptied"])(
  "a member corrects the URL that it joined with, with its directory %s",
  async (dir) => {
    const site = new Site();
    const { c, wrong, ...members } = await site.addresses(["a", "b", "c", "wrong"]);
    const { a } = await site.startAll(members);
    const follower = a.replica.leader === "a" ? { b: members.b } : { a: members.a };
    const listen = { port: Number(new URL(c).port) };
    await (await site.start("c", { ...follower, c: wrong }, { ...JOIN, listen })).replica.stop();
    if (dir === "emptied") site.wipe("c");

    await site.start("c", { ...follower, c }, JOIN);

    await expect
      .poll(() => a.replica.members.slice(2), POLL)
      .toMatchObject([{ address: c, isLearner: false }]);
  },
);

test("a member that lost its disk does not vote, even if it starts and restarts before its peers", async () => {
  const site = new Site();
  const members = await site.addresses(["a", "b", "c"]);
  const { a, c } = await site.startAll(members);
  await linesOf(c);
  await c.replica.stop();
  await a.replica.propose("only on a and b", PATIENT);
  await site.stopAll();
  site.wipe("b");
  await (await site.start("b", members)).replica.stop();
  const { replica } = await site.start("b", members);

  const [stale] = await Promise.all([
    site.start("c", members),
    expect(replica.stopped).rejects.toThrow("b has run before"),
  ]);

  await site.start("a", members);
  expect(await linesOf(stale)).toContain("only on a and b");
});

test.for([10, 10_000])(
  "a member does not start in a cluster that the others created again, with snapshotEntries %i",
  async (snapshotEntries) => {
    const site = new Site();
    const members = await site.addresses(["a", "b", "c"]);
    const { a } = await site.startAll(members, { snapshotEntries });
    for (let i = 0; i < 25; i++) await a.replica.propose("first cluster", PATIENT);
    await site.stopAll();
    site.wipe("b");
    site.wipe("c");
    const b = await site.start("b", members, { snapshotEntries });
    await site.start("c", members, { snapshotEntries });
    for (let i = 0; i < 30; i++) await b.replica.propose("second cluster", PATIENT);

    await expect(site.start("a", members)).rejects.toThrow("have unrelated raft logs");
  },
);

test("a running member stops if its leader belongs to a cluster that was created again", async () => {
  const site = new Site();
  const { hidden, ...members } = await site.addresses(["a", "b", "c", "hidden"]);
  const options = { snapshotEntries: 10_000 };
  await site.startAll(members, options);
  await site.stopAll();
  site.wipe("b");
  site.wipe("c");
  // The others cannot query the survivor until the relay listens at its address.
  const listen = { host: "127.0.0.1", port: Number(new URL(hidden).port) };
  const a = await site.start("a", members, { ...options, listen });
  const stopped = a.replica.stopped.catch(String);
  const b = await site.start("b", members, options);
  const c = await site.start("c", members, options);
  for (let i = 0; i < 30; i++) await b.replica.propose("second cluster", PATIENT);

  const relay = createServer((socket) => pipeline(socket, connect(listen), socket, () => {}));
  relay.listen(Number(new URL(members.a).port), listen.host);
  const failure = await stopped;
  relay.close();

  expect(failure).toContain("have unrelated raft logs");
  expect(await linesOf(c)).toContain("second cluster");
});

test("a running member stops with the same error if the new cluster has no log ID yet", async () => {
  const site = new Site();
  const { hidden, ...members } = await site.addresses(["a", "b", "c", "hidden"]);
  const options = { snapshotEntries: 10_000 };
  await site.startAll(members, options);
  await site.stopAll();
  site.wipe("b");
  site.wipe("c");
  const listen = { host: "127.0.0.1", port: Number(new URL(hidden).port) };
  const { replica } = await site.start("a", members, { ...options, listen });
  const failures: string[] = [];
  replica.stopped.catch((error: unknown) => failures.push(String(error)));
  const others = [];
  for (const id of ["b", "c"]) {
    const other = (await site.start(id, members, options)).replica;
    // The log ID comes from the first session, which this never lets the member open.
    vi.spyOn(other.node, "submit").mockReturnValue("ok");
    others.push(other);
  }

  // Each election adds an entry with a new term. Only raft's comparison of terms can detect the other log.
  for (let i = 0; failures.length === 0; i++) {
    const next = others[i % 2]!;
    await next.transferLeader(next.id).catch((error: unknown) => {
      expect(error).toMatchObject({ code: "E_UNAVAILABLE" }); // the survivor's term can depose a leader
    });
  }

  expect(failures[0]).toMatch(/a and [bc] have unrelated raft logs/);
});

test("a stale member with the longer log is not elected if it starts first, and stops once it is outvoted", async () => {
  const site = new Site();
  const members = await site.addresses(["a", "b", "c"]);
  const { a } = await site.startAll(members);
  for (let i = 0; i < 25; i++) await a.replica.propose("first cluster", PATIENT);
  await site.stopAll();
  site.wipe("b");
  site.wipe("c");
  for (const { replica } of [await site.start("b", members), await site.start("c", members)])
    await replica.propose("second cluster", PATIENT);
  await site.stopAll();

  const stopped = (await site.start("a", members)).replica.stopped.catch(String);
  const healthy = [await site.start("b", members), await site.start("c", members)];

  expect(await stopped).toContain("have unrelated raft logs");
  for (const member of healthy) expect(await linesOf(member)).toEqual(["second cluster", "second cluster"]);
});

test("a single member that lost its WAL does not start with an empty state", async () => {
  const site = new Site();
  const members = await site.addresses(["a"]);
  await site.startAll(members);
  await site.stopAll();
  site.wipe("a", "member");

  await expect(site.start("a", members)).rejects.toThrow("a has run before, but has no WAL");
});

test("rejects an older version's request to join once the cluster uses format 3", async () => {
  const site = new Site();
  const { b, ...members } = await site.addresses(["a", "b"]);
  const { a } = await site.startAll(members);
  await a.replica.propose("upgrades", { ...PATIENT, requestId: "r" });
  const { clusterId } = (await (await fetch(`${members.a}/replica/status`)).json()) as { clusterId: string };
  const body = JSON.stringify({ clusterId, member: { id: "b", nodeId: "b", address: b } });

  const response = await fetch(`${members.a}/replica/join`, { method: "POST", body });

  expect(await response.json()).toEqual({ outcome: "rejected", reason: expect.stringContaining("format 3") });
  expect(a.replica.members).toHaveLength(1);
});

test("a single member warns about listed peers until one has joined", async () => {
  const site = new Site();
  const members = await site.addresses(["a", "b"]);
  const warningsOfRestart = async (listed: Record<string, string>): Promise<unknown[]> => {
    await site.stopAll();
    site.codes.length = 0;
    await site.start("a", listed);
    return site.codes.filter((code) => code === "members-not-joined");
  };
  const { a } = await site.startAll({ a: members.a });
  await a.replica.propose("line", PATIENT);

  expect(await warningsOfRestart({ a: members.a })).toHaveLength(0);
  expect(await warningsOfRestart(members)).toHaveLength(1);
  await (await site.start("b", members, JOIN)).replica.propose("joined", PATIENT);
  expect(await warningsOfRestart(members)).toHaveLength(0);
});
