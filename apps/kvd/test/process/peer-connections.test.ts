// Connections between members that break, fall silent or lead somewhere else, while all processes live.

import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { TestCluster } from "./harness/cluster.ts";
import { get, keys, put } from "./harness/keys.ts";
import { newMember } from "./harness/member.ts";
import type { Member } from "./harness/member.ts";
import { memberIds, updatePeerUrl } from "./harness/members.ts";
import { Relay } from "./harness/relay.ts";
import { SteadyWriters, type WriteInOrder } from "./harness/steady-writers.ts";
import { until } from "./harness/until.ts";

const NOTHING = { lost: [], doubled: [] };

/** Three members that reach each other through relays alone. */
let cluster: TestCluster;
let relays: ReadonlyMap<Member, Relay>;

beforeAll(async () => {
  cluster = new TestCluster(await Promise.all(["m1", "m2", "m3"].map((name) => newMember(name))));
  const { members } = cluster;
  const opened = await Promise.all(
    members.map(async (member) => [member, await Relay.to(member.peerUrl)] as const),
  );
  relays = new Map(opened);
  const all = opened.map(([{ name }, { url }]) => `${name}=${url}`).join(",");
  await Promise.all(
    opened.map(([member, { url }]) =>
      member.start(["--initial-cluster", all, "--initial-advertise-peer-urls", url]),
    ),
  );
});

afterAll(async () => {
  await cluster[Symbol.asyncDispose]();
  for (const relay of relays.values()) await relay[Symbol.asyncDispose]();
});

beforeEach(async () => {
  for (const relay of relays.values()) relay.mend();
  for (const member of cluster.members)
    await until("a write", () => put(member.clientUrl, "/fair", "1").catch(() => null));
  await keys("DELETE", cluster.members[0]?.clientUrl ?? "", "/steady?recursive=true");
});

function relayOf(member: Member): Relay {
  const relay = relays.get(member);
  if (relay === undefined) throw new Error(`no relay to ${member.name}`);
  return relay;
}

function writeThrough({ clientUrl }: Member): WriteInOrder {
  return async (directory, value) => {
    const { status, body } = await keys("POST", clientUrl, directory, { form: { value } });
    if (status !== 201) throw new Error(`answered ${status}: ${JSON.stringify(body)}`);
  };
}

test("writes through a follower whose links to the leader are reset again and again are made once each", async () => {
  const leader = await cluster.leader();
  const [follower] = cluster.others(leader);
  if (follower === undefined) throw new Error("no follower");
  const writers = new SteadyWriters([writeThrough(follower)], 5);
  for (let n = 0; n < 10; n++) {
    await writers.more(20);
    for (const member of [leader, follower]) {
      relayOf(member).cut();
      relayOf(member).mend();
    }
  }
  await writers.more(20);
  await writers.stop();

  expect(writers.failures).toStrictEqual([]);
  expect(await writers.faults(leader.clientUrl)).toStrictEqual(NOTHING);
});

test("a member that is connected and silent is left out, and catches up when it is heard again", async () => {
  const leader = await cluster.leader();
  const [silent, other] = cluster.others(leader);
  if (silent === undefined || other === undefined) throw new Error("no followers");
  relayOf(silent).silence();

  for (let n = 0; n < 20; n++) await put(other.clientUrl, "/beside-a-silent-one", String(n));
  for (const relay of relays.values()) relay.mend();

  const written = await get(other.clientUrl, "/beside-a-silent-one");
  await until("the silent one to catch up", async () => {
    const { body } = await keys("GET", silent.clientUrl, "/beside-a-silent-one");
    return body.node?.modifiedIndex === written.modifiedIndex ? true : null;
  });
});

test("no write is lost or made twice when a leader is frozen and comes back", async () => {
  const leader = await cluster.leader();
  const writers = new SteadyWriters(cluster.others(leader).map(writeThrough), 10);
  await writers.more(20);
  leader.process.signal("SIGSTOP");
  await writers.more(20);
  leader.process.signal("SIGCONT");
  await writers.more(20);
  await writers.stop();

  expect(await writers.faults(leader.clientUrl)).toStrictEqual(NOTHING);
});

test("a member that nobody can reach takes writes as long as it reaches the others", async () => {
  const [hidden] = cluster.others(await cluster.leader());
  if (hidden === undefined) throw new Error("no follower");
  relayOf(hidden).cut();
  // What is handed to a connection in the moment in which it breaks is lost, and nobody can tell whether it arrived.
  await until("a write", () => put(hidden.clientUrl, "/from-behind-a-wall", "0").catch(() => null));

  expect((await put(hidden.clientUrl, "/from-behind-a-wall", "1")).value).toBe("1");
  expect((await put(hidden.clientUrl, "/from-behind-a-wall", "2")).value).toBe("2");
});

test("a member is found at its new address, and not looked for at the old one", async () => {
  const [moving, other] = cluster.members;
  if (moving === undefined || other === undefined) throw new Error("no members");
  const id = (await memberIds(other.clientUrl)).get(moving.name) ?? "";
  await updatePeerUrl(other.clientUrl, id, moving.peerUrl); // past its relay
  relayOf(moving).cut();

  const written = await put(other.clientUrl, "/moved", "1");
  await until("the write to arrive", async () => {
    const { body } = await keys("GET", moving.clientUrl, "/moved");
    return body.node?.modifiedIndex === written.modifiedIndex ? true : null;
  });
});
