// Tests runtime membership changes.

import { rm, stat } from "node:fs/promises";
import { nodeFileSystem, Wal } from "@kv/wal";
import { expect, test } from "vitest";
import { join, leave, startCluster, TestCluster } from "../../../../testing/harness/cluster.ts";
import { get, getJson, postJson, put, request } from "../../../../testing/harness/keys.ts";
import { initialCluster, newMember, startSingle, type Member } from "../../../../testing/harness/member.ts";
import { addMember, memberIds, removeMember } from "../../../../testing/harness/members.ts";
import { Relay } from "../../../../testing/harness/relay.ts";
import { until } from "../../../../testing/harness/until.ts";

interface Members {
  readonly members: readonly { readonly id: string; readonly name: string }[];
}

/** Short timeouts, so that repeated elections are fast. */
const FAST_ELECTION = ["--heartbeat-interval", "50", "--election-timeout", "500"];

/** Returns the current raft term. The X-Raft-Term header has the term of the last entry instead. */
async function termOf({ clientUrl }: Member): Promise<number> {
  return (await getJson<{ "raft.status": { term: number } }>(`${clientUrl}/debug/vars`))["raft.status"].term;
}

/** Writes a term to a stopped member's WAL, as failed elections without PreVote would. */
async function storeTerm({ dataDir }: Member, term: number): Promise<void> {
  const at = { index: 0, term: 0 };
  await using wal = await Wal.open(`${dataDir}/member/wal`, { fileSystem: nodeFileSystem, at });
  const { hardState } = await wal.readAll();
  await wal.save({ ...hardState, term }, [], true);
}

/** Appends an uncommitted copy of the entry that contains `text` to a stopped member's WAL. */
async function repeatEntry({ dataDir }: Member, text: string): Promise<void> {
  const at = { index: 0, term: 0 };
  await using wal = await Wal.open(`${dataDir}/member/wal`, { fileSystem: nodeFileSystem, at });
  const { hardState, entries } = await wal.readAll();
  const entry = entries.findLast(({ data }) => data !== null && Buffer.from(data).includes(text))!;
  await wal.save(hardState, [{ ...entry, term: hardState.term, index: entries.at(-1)!.index + 1 }], true);
}

test("an added member receives the existing data and accepts writes", async () => {
  await using first = await startSingle();
  await put(first.clientUrl, "/before", "1");
  await using second = await newMember("second");

  await postJson(`${first.clientUrl}/v2/members`, { peerURLs: [second.peerUrl] });
  await second.start([...initialCluster([first, second]), "--initial-cluster-state", "existing"]);

  await until("the data to arrive", () => get(second.clientUrl, "/before"));
  const written = await put(second.clientUrl, "/through-second", "2");
  expect(await until("the write to arrive", () => get(first.clientUrl, "/through-second"))).toStrictEqual(
    written,
  );
  const { members } = await getJson<Members>(`${first.clientUrl}/v2/members`);
  expect(members.map(({ name }) => name).toSorted()).toStrictEqual(["second", "single"]);
});

test("an added member joins a restarted member whose last account change needs its vote", async () => {
  await using first = await startSingle(FAST_ELECTION);
  await using second = await newMember("second");
  const role = await fetch(`${first.clientUrl}/v2/auth/roles/undecided`, {
    method: "PUT",
    body: JSON.stringify({ role: "undecided" }),
  });
  expect(role.status).toBe(201);
  await postJson(`${first.clientUrl}/v2/members`, { peerURLs: [second.peerUrl] });
  await first.process.kill("SIGTERM");
  await repeatEntry(first, "undecided");

  first.spawn(FAST_ELECTION);
  await until("the peer port", () => getJson(`${first.peerUrl}/kv/status`));
  await second.start([...initialCluster([first, second]), "--initial-cluster-state", "existing"]);

  expect((await until("a write", () => put(second.clientUrl, "/joined", "1"))).value).toBe("1");
});

test("a removed member exits with status 0, and does so again when restarted", async () => {
  await using cluster = await startCluster(3);
  const leader = await cluster.leader();
  const [removed] = cluster.others(leader);
  if (removed === undefined) throw new Error("no follower");
  const { members } = await getJson<Members>(`${leader.clientUrl}/v2/members`);
  const id = members.find(({ name }) => name === removed.name)?.id;

  const response = await request("DELETE", `${leader.clientUrl}/v2/members/${id}`);

  expect(response.status).toBe(204);
  expect(await removed.process.exit()).toStrictEqual({ code: 0, signal: null });
  expect(removed.process.log).toContain(
    " E | etcdserver: the member has been permanently removed from the cluster [code=member-removed]\n",
  );
  expect(removed.process.log).toContain(
    " I | etcdserver: the data-dir used by this member must be removed.\n",
  );
  const again = removed.spawn();
  expect(await again.exit()).toStrictEqual({ code: 0, signal: null });
  // logged once, although several streams are rejected
  expect(again.log.match(/permanently removed/g)).toHaveLength(1);
  expect((await put(leader.clientUrl, "/after", "x")).value).toBe("x");
});

test.for([
  { name: "an outdated term", termsAhead: 0 },
  { name: "a higher term", termsAhead: 10 },
])("a member with $name rejoins after all the peers it knew were replaced", async ({ termsAhead }) => {
  await using cluster = await startCluster(3, { flagsOf: () => FAST_ELECTION });
  const [a, offline, c] = cluster.members as [Member, Member, Member];
  await using d = await newMember("d");
  await using e = await newMember("e");
  await offline.crash();
  await join([a, offline, c], d, FAST_ELECTION);
  await join([a, offline, c, d], e, FAST_ELECTION);
  for (const previous of [a, c]) {
    await leave(d, previous);
    await previous.process.exit();
  }
  await until("a write", () => put(d.clientUrl, "/since", "1"));
  const term = (await termOf(d)) + termsAhead;
  if (termsAhead > 0) await storeTerm(offline, term);

  offline.spawn(FAST_ELECTION);

  expect((await until("it to catch up", () => get(offline.clientUrl, "/since"))).value).toBe("1");
  expect(await termOf(offline)).toBeGreaterThanOrEqual(term);
});

test("a membership change requested just after the leader dies is applied once by the next leader", async () => {
  await using cluster = await startCluster(3, { timeouts: "production" });
  const leader = await cluster.leader();
  const [survivor] = cluster.others(leader);
  if (survivor === undefined) throw new Error("no follower");

  const died = leader.crash();
  await addMember(survivor.clientUrl, "http://127.0.0.1:3"); // a duplicate would be rejected
  await died;

  const { members } = await getJson<Members>(`${survivor.clientUrl}/v2/members`);
  expect(members).toHaveLength(4);
});

test("--strict-reconfig-check immediately rejects a change that would lose quorum", async () => {
  await using first = await startSingle(["--strict-reconfig-check"]);
  const { members } = await getJson<Members>(`${first.clientUrl}/v2/members`);
  const add = (peerUrl: string) => postJson(`${first.clientUrl}/v2/members`, { peerURLs: [peerUrl] });

  const removal = await request("DELETE", `${first.clientUrl}/v2/members/${members[0]?.id}`);
  await add("http://127.0.0.1:3"); // growing from one member to two is always allowed

  expect([removal.status, await removal.text()]).toStrictEqual([500, '{"message":"Internal Server Error"}']);
  await expect(add("http://127.0.0.1:4")).rejects.toThrow(
    /returned 500: \{"message":"Internal Server Error"\}/,
  );
});

test("a member cannot join if its --initial-cluster differs from the membership", async () => {
  await using first = await startSingle();
  await using second = await newMember("second");

  const process = second.spawn([...initialCluster([first, second]), "--initial-cluster-state", "existing"]);

  expect(await process.exit()).toStrictEqual({ code: 1, signal: null });
  expect(process.log).toMatch(/ C \| etcdmain: error validating peerURLs .*: member count is unequal /);
  // Scripts treat an existing data directory as an initialized member.
  await expect(stat(second.dataDir)).rejects.toMatchObject({ code: "ENOENT" });
});

test("a member with data from a previous cluster on the same addresses exits", async () => {
  await using a = await newMember("a");
  await using b = await newMember("b");
  await using c = await newMember("c");
  const flags = initialCluster([a, b, c]);
  await Promise.all([a, b, c].map((member) => member.start(flags)));
  await put(a.clientUrl, "/old", "1");
  await Promise.all([a, b, c].map((member) => member.crash()));

  // The operator bootstraps a new cluster and forgets a machine that is powered off.
  await Promise.all([b, c].map((member) => rm(member.dataDir, { recursive: true })));
  await Promise.all([b, c].map((member) => member.start(flags)));
  await put(b.clientUrl, "/new", "1");
  const returned = a.spawn(flags);

  expect(await returned.exit()).toStrictEqual({ code: 1, signal: null });
  // The log divergence check races with raft's conflict detection, and either one may win.
  expect(returned.log).toMatch(
    / C \| etcdmain: (?:.*code=log-divergence |entry \d+ conflicts with a committed entry: )/,
  );
  expect((await put(c.clientUrl, "/new", "still")).value).toBe("still");
});

test("concurrent member additions all succeed", async () => {
  await using cluster = await startCluster(3);
  const { clientUrl } = await cluster.leader();
  const urls = ["http://127.0.0.1:3", "http://127.0.0.1:4"];

  await Promise.all(urls.map((url) => addMember(clientUrl, url)));

  const { members } = await getJson<Members>(`${clientUrl}/v2/members`);
  expect(members).toHaveLength(5);
});

test("a second member whose first start was interrupted votes after a restart", async () => {
  await using first = await startSingle(FAST_ELECTION);
  await using second = await newMember("second");
  await addMember(first.clientUrl, second.peerUrl);
  await first.process.logged(/lost leader/); // one of two members is not a quorum
  const flags = [...initialCluster([first, second]), "--initial-cluster-state", "existing", ...FAST_ELECTION];
  await second.spawn(flags).logged(/starting member/);
  await second.crash();

  second.spawn(flags);

  await until("a write", () => put(first.clientUrl, "/a", "1"));
});

test.each([/starting member/, /peer became active/])(
  "a second member that is killed after %s votes without its bootstrap flags, even if the first member's are stale",
  async (line) => {
    await using previous = await newMember("stale");
    await using first = await startSingle(FAST_ELECTION);
    await first.crash();
    await first.start(["--initial-advertise-peer-urls", previous.peerUrl, ...FAST_ELECTION]);
    await using second = await newMember("second");
    await addMember(first.clientUrl, second.peerUrl);
    await first.process.logged(/lost leader/);
    const flags = [
      ...initialCluster([first, second]),
      "--initial-cluster-state",
      "existing",
      ...FAST_ELECTION,
    ];
    await second.spawn(flags).logged(line);
    await second.crash();

    second.spawn(FAST_ELECTION);

    await until("a write", () => put(first.clientUrl, "/a", "1"));
  },
);

test("a member that was down while another was replaced still votes", async () => {
  await using cluster = await startCluster(3, { flagsOf: () => FAST_ELECTION });
  const leader = await cluster.leader();
  const [replaced, offline] = cluster.others(leader);
  if (replaced === undefined || offline === undefined) throw new Error("no followers");
  await offline.process.kill("SIGTERM");
  await using added = await newMember("added");
  await addMember(leader.clientUrl, added.peerUrl);
  const flags = [...initialCluster([...cluster.members, added]), "--initial-cluster-state", "existing"];
  await added.start([...flags, ...FAST_ELECTION]);
  await removeMember(leader.clientUrl, (await memberIds(leader.clientUrl)).get(replaced.name) ?? "");
  await replaced.process.exit();

  await leader.crash();
  offline.spawn(FAST_ELECTION);

  await until("a write", () => put(added.clientUrl, "/a", "1"));
});

test("a member that peers cannot dial still votes over its outgoing connections", async () => {
  const members = await Promise.all(["a", "b", "c"].map((name) => newMember(name)));
  await using cluster = new TestCluster(members);
  const relays = new Map(
    await Promise.all(members.map(async (m) => [m, await Relay.to(m.peerUrl)] as const)),
  );
  const list = members.map((member) => `${member.name}=${relays.get(member)?.url}`).join(",");
  const flags = (url: string) => [
    "--initial-cluster",
    list,
    "--initial-advertise-peer-urls",
    url,
    ...FAST_ELECTION,
  ];
  await Promise.all(members.map((member) => member.start(flags(relays.get(member)?.url ?? ""))));
  const leader = await cluster.leader();
  const [unreachable, other] = cluster.others(leader);
  if (unreachable === undefined || other === undefined) throw new Error("no followers");

  relays.get(unreachable)?.cut();
  await put(unreachable.clientUrl, "/a", "1");
  await leader.crash();

  await until("a write", () => put(other.clientUrl, "/a", "2"));
  await Promise.all([...relays.values()].map((relay) => relay[Symbol.asyncDispose]()));
});
