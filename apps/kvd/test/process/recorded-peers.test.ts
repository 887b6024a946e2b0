// Replays the recorded bytes of an etcd 2.3.8 peer to kvd, which must respond with the same bytes as the
// recorded member. The tests use the recorded addresses, because member IDs derive from them.

import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { freePorts, nextHost, lockRecordedAddresses } from "../../../../testing/harness/addresses.ts";
import { get, getJson, put } from "../../../../testing/harness/keys.ts";
import { Member } from "../../../../testing/harness/member.ts";
import { messagesOf, readConnection } from "../../../../testing/harness/peer-recording.ts";
import { FakePeer } from "../../../../testing/harness/fake-peer.ts";
import type { Frame } from "../../../../testing/harness/fake-peer.ts";
import { until } from "../../../../testing/harness/until.ts";
import { WireType } from "../../../../testing/harness/wire-message.ts";

type MessageFrame = Extract<Frame, { kind: "message" }>;

test("kvd joins from a snapshot as member B did, follows, leads, and sends a snapshot back", async () => {
  const folder = "peer-v238-join-snapshot";
  const [members, appends, heartbeats, appendsAfter, b, b2, snapshot] = await Promise.all(
    ["00", "01", "02", "04", "07", "11", "09"].map((number) => readConnection(folder, number)),
  );
  if (!members || !appends || !heartbeats || !appendsAfter || !b || !b2 || !snapshot)
    throw new Error("unreachable");
  const recorded = messagesOf(b).concat(messagesOf(b2));
  const responseOf = (type: bigint, index: bigint, reject = false): string => {
    const found = recorded.find((one) => one.type === type && one.index === index && one.reject === reject);
    if (found === undefined) throw new Error(`no response ${type} at ${index} was recorded`);
    return found.raw;
  };
  const text = Buffer.from(members.responseBytes).toString();
  const [listed = "", versions = ""] = text.split(/(?<=\]\n)/);
  await lockRecordedAddresses();
  await using a = await FakePeer.listen({
    id: "cf24673f32ccb42c",
    url: "http://127.0.0.1:22202",
    peerId: "2cd70cf44861eeb1",
    peerUrl: "http://127.0.0.1:22212",
    headers: snapshot.headers,
    responses: { "/members": listed, "/version": versions },
  });
  await using kvd = await memberAt("B", "http://127.0.0.1:22212");
  kvd.spawn([
    "--initial-cluster=A=http://127.0.0.1:22202,B=http://127.0.0.1:22212",
    "--initial-cluster-state=existing",
  ]);
  a.dial();

  // kvd has an empty log, so it rejects entry 5371 and receives the snapshot.
  a.repeat(heartbeats.responseBytes);
  await a.waitForBytes("the heartbeat response", responseOf(WireType.HeartbeatResp, 0n));
  const [, second] = appends.offsets;
  await a.write("msgapp", appends.responseBytes.subarray(0, second));
  await a.waitForBytes("the rejection", responseOf(WireType.AppResp, 5370n, true));
  expect(await a.post(snapshot.requestBytes)).toBe(204);
  await a.waitForBytes("the snapshot acknowledgement", responseOf(WireType.AppResp, 5297n));

  // B redialed its streams here, while kvd keeps them. A then sends the entries after the snapshot and the
  // later writes.
  await a.appendStreams(1);
  const { Host: _, "User-Agent": __, "Accept-Encoding": ___, ...dialled } = appends.headers;
  expect(a.dials[0]).toMatchObject(
    Object.fromEntries(Object.entries(dialled).map(([name, value]) => [name.toLowerCase(), value])),
  );
  await a.write("msgapp", appends.responseBytes.subarray(second));
  await a.waitFor("everything through 5372", accepts(5372n));
  await a.write("msgapp", appendsAfter.responseBytes);
  const last = recorded.filter(({ type }) => type === WireType.AppResp).at(-1)?.index ?? 0n;
  await a.waitForBytes("B's last response", responseOf(WireType.AppResp, last));
  const state = async (key: string): Promise<string | undefined> => (await get(kvd.clientUrl, key)).value;
  expect(await state("/from-b")).toBe("forwarded");
  expect(await state("/from-a")).toBe("1");
  expect(await state("/b2")).toBe("ключ");
  expect((await state("/large"))?.length).toBe(70_000);
  await expect(get(kvd.clientUrl, "/before")).rejects.toThrow(/Key not found/);

  // A stops its heartbeats. kvd campaigns without pre-vote and becomes leader.
  a.repeat(null);
  const vote = await a.waitFor("a vote", isMessage(WireType.Vote));
  expect(vote).toMatchObject({ term: 3n, logTerm: 2n, index: last });
  expect(await a.send({ type: WireType.VoteResp, term: vote.term })).toBe(204);
  const probe = await a.waitFor("its first append", isMessage(WireType.App));
  expect(probe).toMatchObject({ by: "msgapp", term: vote.term, logTerm: 2n, index: last });

  // A reports an empty log. kvd sends the snapshot in an ordinary POST, as etcd 2.3 does.
  await a.send({ type: WireType.AppResp, term: vote.term, index: probe.index, reject: true, rejectHint: 0n });
  const sent = await a.waitFor("a snapshot", isMessage(WireType.Snap));
  expect(sent.by).toBe("post");
  expect(sent.raw).toContain(Buffer.from('"/0/members/cf24673f32ccb42c').toString("hex"));
  a.follow(vote.term, 5297n);
  await a.send({ type: WireType.AppResp, term: vote.term, index: 5297n });
  const written = await put(kvd.clientUrl, "/by-kvd", "x");
  expect(written.value).toBe("x");
  await a.waitFor(
    "entries without a header",
    (received) => received.kind === "entries" && received.count > 0,
  );
  await a.waitFor(
    "an empty append with a commit index",
    (received) => received.kind === "entries" && received.count === 0,
  );
});

test("kvd votes and follows as member C did, and campaigns when heartbeats stop", async () => {
  const folder = "peer-v238-election";
  const [appends, heartbeats, c, vote, granted] = await Promise.all(
    ["02", "03", "13", "14", "04"].map((number) => readConnection(folder, number)),
  );
  if (!appends || !heartbeats || !c || !vote || !granted) throw new Error("unreachable");
  await lockRecordedAddresses();
  await using a = await FakePeer.listen({
    id: "430ce7bb90a679c7",
    url: "http://127.0.0.1:22242",
    peerId: "78e70e8ee83d0931",
    peerUrl: "http://127.0.0.1:22262",
    headers: vote.headers,
    responses: {},
  });
  await using kvd = await memberAt("C", "http://127.0.0.1:22262");
  const urls = ["A=http://127.0.0.1:22242", "B=http://127.0.0.1:22252", "C=http://127.0.0.1:22262"];
  const cluster = `--initial-cluster=${urls.join(",")}`;

  // A new member can campaign at its first tick and use its vote of term 2, so this process ticks slowly.
  kvd.spawn([cluster, "--heartbeat-interval=10000", "--election-timeout=50000"]);
  await until("the vote request to be accepted", async () =>
    (await a.post(vote.requestBytes)) === 204 ? true : null,
  );
  a.dial();
  await a.waitForBytes("the vote", Buffer.from(granted.requestBytes).toString("hex"));
  await a.write("msgapp", appends.responseBytes);
  const responses = messagesOf(c).filter(({ type, index }) => type === WireType.AppResp && index > 4n);
  const last = responses.at(-1);
  await a.waitForBytes("C's last response", last?.raw ?? "");

  // A restarted member waits for a leader, so a short election timeout is now safe.
  await kvd.crash();
  kvd.spawn([cluster, "--election-timeout=2000"]);
  a.repeat(heartbeats.responseBytes);
  await kvd.process.logged(/elected leader 430ce7bb90a679c7/);
  for (const n of [0, 1, 2, 3, 4]) expect((await get(kvd.clientUrl, `/e/${n}`)).value).toBe(`v${n}`);
  const { members } = await getJson<{ members: readonly { id: string; name: string }[] }>(
    `${kvd.clientUrl}/v2/members`,
  );
  expect(members.map(({ id, name }) => `${id} ${name}`)).toStrictEqual([
    "430ce7bb90a679c7 A",
    "78e70e8ee83d0931 C",
    "ef94b304552b6b4f B",
  ]);

  a.repeat(null);
  const voteRequest = await a.waitFor("a vote", isMessage(WireType.Vote));
  expect(voteRequest).toMatchObject({ term: 3n, logTerm: 2n, index: last?.index });
  a.follow(voteRequest.term, voteRequest.index);
  await a.send({ type: WireType.VoteResp, term: voteRequest.term });
  expect((await put(kvd.clientUrl, "/e/6", "v6")).value).toBe("v6");
  expect(
    a.received.some((received) => received.kind === "message" && received.type > WireType.HeartbeatResp),
  ).toBe(false);
});

function isMessage(type: bigint): (received: Frame) => received is MessageFrame {
  return (received): received is MessageFrame => received.kind === "message" && received.type === type;
}

/** Matches a successful MsgAppResp for `index`. */
function accepts(index: bigint): (received: Frame) => boolean {
  return (received) =>
    received.kind === "message" &&
    received.type === WireType.AppResp &&
    !received.reject &&
    received.index === index;
}

async function memberAt(name: string, peerUrl: string): Promise<Member> {
  const host = nextHost();
  const [client] = await freePorts(host, 1);
  return new Member({
    name,
    dir: await mkdtemp(join(tmpdir(), "kvd-test-")),
    clientUrl: `http://${host}:${client}`,
    peerUrl,
  });
}
