// Members that come and go while the cluster runs.

import { rm, stat } from "node:fs/promises";
import { expect, test } from "vitest";
import { join, leave, startCluster, TestCluster } from "./harness/cluster.ts";
import { get, getJson, postJson, put, request } from "./harness/keys.ts";
import { initialCluster, newMember, startSingle, type Member } from "./harness/member.ts";
import { addMember, memberIds, removeMember } from "./harness/members.ts";
import { Relay } from "./harness/relay.ts";
import { until } from "./harness/until.ts";

interface Members {
  readonly members: readonly { readonly id: string; readonly name: string }[];
}

/** So that several elections take little time. */
const QUICK = ["--heartbeat-interval", "50", "--election-timeout", "500"];

/** That of raft now; the header tells that of the last entry. */
async function termOf({ clientUrl }: Member): Promise<number> {
  return (await getJson<{ "raft.status": { term: number } }>(`${clientUrl}/debug/vars`))["raft.status"].term;
}

test("a member that is added joins with all data and takes writes", async () => {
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

test("a member that is removed ends with status 0, and does so again when it is started again", async () => {
  await using cluster = await startCluster(3);
  const leader = await cluster.leader();
  const [removed] = cluster.others(leader);
  if (removed === undefined) throw new Error("no follower");
  const { members } = await getJson<Members>(`${leader.clientUrl}/v2/members`);
  const id = members.find(({ name }) => name === removed.name)?.id;

  const answer = await request("DELETE", `${leader.clientUrl}/v2/members/${id}`);

  expect(answer.status).toBe(204);
  expect(await removed.process.exit()).toStrictEqual({ code: 0, signal: null });
  expect(removed.process.log).toContain(
    " E | etcdserver: the member has been permanently removed from the cluster\n",
  );
  expect(removed.process.log).toContain(
    " I | etcdserver: the data-dir used by this member must be removed.\n",
  );
  const again = removed.spawn();
  expect(await again.exit()).toStrictEqual({ code: 0, signal: null });
  expect(again.log.match(/permanently removed/g)).toHaveLength(1); // however many streams are refused
  expect((await put(leader.clientUrl, "/after", "x")).value).toBe("x");
});

test("a member finds back that was away while all whom it knows were replaced, and has stood for election since", async () => {
  await using cluster = await startCluster(3, { flagsOf: () => QUICK });
  const [a, away, c] = cluster.members as [Member, Member, Member];
  await using d = await newMember("d");
  await using e = await newMember("e");
  await away.crash();
  await join([a, away, c], d, QUICK);
  await join([a, away, c, d], e, QUICK);
  for (const former of [a, c]) {
    await leave(d, former);
    await former.process.exit();
  }
  await until("a write", () => put(d.clientUrl, "/since", "1"));
  const term = await termOf(d);
  for (const member of [d, e]) member.process.signal("SIGSTOP");
  away.spawn(QUICK);
  await until("its term to pass theirs", async () => ((await termOf(away)) > term + 2 ? true : null));

  for (const member of [d, e]) member.process.signal("SIGCONT");

  expect((await until("it to catch up", () => get(away.clientUrl, "/since"))).value).toBe("1");
});

test("a change that is asked for when the leader has just died is made, once, under the next one", async () => {
  await using cluster = await startCluster(3);
  const leader = await cluster.leader();
  const [survivor] = cluster.others(leader);
  if (survivor === undefined) throw new Error("no follower");

  const died = leader.crash();
  await addMember(survivor.clientUrl, "http://127.0.0.1:3"); // a second time it would be refused
  await died;

  const { members } = await getJson<Members>(`${survivor.clientUrl}/v2/members`);
  expect(members).toHaveLength(4);
});

test("with --strict-reconfig-check a change that would cost the quorum is refused at once", async () => {
  await using first = await startSingle(["--strict-reconfig-check"]);
  const { members } = await getJson<Members>(`${first.clientUrl}/v2/members`);
  const add = (peerUrl: string) => postJson(`${first.clientUrl}/v2/members`, { peerURLs: [peerUrl] });

  const removal = await request("DELETE", `${first.clientUrl}/v2/members/${members[0]?.id}`);
  await add("http://127.0.0.1:3"); // one may grow to two: there is no other way

  expect([removal.status, await removal.text()]).toStrictEqual([500, '{"message":"Internal Server Error"}']);
  await expect(add("http://127.0.0.1:4")).rejects.toThrow(
    /was answered 500: \{"message":"Internal Server Error"\}/,
  );
});

test("a member that lists other members than the cluster has is refused", async () => {
  await using first = await startSingle();
  await using second = await newMember("second");

  const process = second.spawn([...initialCluster([first, second]), "--initial-cluster-state", "existing"]);

  expect(await process.exit()).toStrictEqual({ code: 1, signal: null });
  expect(process.log).toMatch(/ C \| etcdmain: error validating peerURLs .*: member count is unequal /);
  // Scripts take a directory that is there for that of a member.
  await expect(stat(second.dataDir)).rejects.toMatchObject({ code: "ENOENT" });
});

test("a member with the directory of a former cluster at the same addresses stops, instead of serving other keys", async () => {
  await using a = await newMember("a");
  await using b = await newMember("b");
  await using c = await newMember("c");
  const flags = initialCluster([a, b, c]);
  await Promise.all([a, b, c].map((member) => member.start(flags)));
  await put(a.clientUrl, "/former", "1");
  await Promise.all([a, b, c].map((member) => member.crash()));

  // Somebody begins anew, and forgets a machine that is off.
  await Promise.all([b, c].map((member) => rm(member.dataDir, { recursive: true })));
  await Promise.all([b, c].map((member) => member.start(flags)));
  await put(b.clientUrl, "/new", "1");
  const returned = a.spawn(flags);

  expect(await returned.exit()).toStrictEqual({ code: 1, signal: null });
  // It asks the others for their past, and its raft hears from their leader: who is the first depends on the machine.
  expect(returned.log).toMatch(
    / C \| etcdmain: (?:entry \d+ is another one at member [bc] \([0-9a-f]+\)|entry \d+ conflicts with a committed entry): /,
  );
  expect((await put(c.clientUrl, "/new", "still")).value).toBe("still");
});

test("members that are added at the same time are all added", async () => {
  await using cluster = await startCluster(3);
  const { clientUrl } = await cluster.leader();
  const urls = ["http://127.0.0.1:3", "http://127.0.0.1:4"];

  await Promise.all(urls.map((url) => addMember(clientUrl, url)));

  const { members } = await getJson<Members>(`${clientUrl}/v2/members`);
  expect(members).toHaveLength(5);
});

test("a second member whose first start was broken off helps to elect at the next one", async () => {
  await using first = await startSingle(QUICK);
  await using second = await newMember("second");
  await addMember(first.clientUrl, second.peerUrl);
  await first.process.logged(/lost leader/); // it cannot lead two alone
  const flags = [...initialCluster([first, second]), "--initial-cluster-state", "existing", ...QUICK];
  await second.spawn(flags).logged(/starting member/);
  await second.crash();

  second.spawn(flags);

  await until("a write", () => put(first.clientUrl, "/a", "1"));
});

test("it does so without the flags of its first start, too, and when those of the other one are outdated", async () => {
  await using former = await newMember("former");
  await using first = await startSingle(QUICK);
  await first.crash();
  await first.start(["--initial-advertise-peer-urls", former.peerUrl, ...QUICK]);
  await using second = await newMember("second");
  await addMember(first.clientUrl, second.peerUrl);
  await first.process.logged(/lost leader/);
  const flags = [...initialCluster([first, second]), "--initial-cluster-state", "existing", ...QUICK];
  await second.spawn(flags).logged(/starting member/);
  await second.crash();

  second.spawn(QUICK);

  await until("a write", () => put(first.clientUrl, "/a", "1"));
});

test("a member that was away while another was replaced helps to elect", async () => {
  await using cluster = await startCluster(3, { flagsOf: () => QUICK });
  const leader = await cluster.leader();
  const [replaced, away] = cluster.others(leader);
  if (replaced === undefined || away === undefined) throw new Error("no followers");
  await away.process.kill("SIGTERM");
  await using added = await newMember("added");
  await addMember(leader.clientUrl, added.peerUrl);
  const flags = [...initialCluster([...cluster.members, added]), "--initial-cluster-state", "existing"];
  await added.start([...flags, ...QUICK]);
  await removeMember(leader.clientUrl, (await memberIds(leader.clientUrl)).get(replaced.name) ?? "");
  await replaced.process.exit();

  await leader.crash();
  away.spawn(QUICK);

  await until("a write", () => put(added.clientUrl, "/a", "1"));
});

test("a member that nobody can dial any more helps to elect, as it can dial the others", async () => {
  const members = await Promise.all(["a", "b", "c"].map((name) => newMember(name)));
  await using cluster = new TestCluster(members);
  const relays = new Map(
    await Promise.all(members.map(async (m) => [m, await Relay.to(m.peerUrl)] as const)),
  );
  const list = members.map((member) => `${member.name}=${relays.get(member)?.url}`).join(",");
  const flags = (url: string) => ["--initial-cluster", list, "--initial-advertise-peer-urls", url, ...QUICK];
  await Promise.all(members.map((member) => member.start(flags(relays.get(member)?.url ?? ""))));
  const leader = await cluster.leader();
  const [walled, other] = cluster.others(leader);
  if (walled === undefined || other === undefined) throw new Error("no followers");

  relays.get(walled)?.cut();
  await put(walled.clientUrl, "/a", "1");
  await leader.crash();

  await until("a write", () => put(other.clientUrl, "/a", "2"));
  await Promise.all([...relays.values()].map((relay) => relay[Symbol.asyncDispose]()));
});
