// Sends malformed and forged requests to the peer ports of a running cluster. Each must get the right
// response and leave the members unaffected.

import { readdir, readFile } from "node:fs/promises";
import { once } from "node:events";
import { createServer } from "node:http";
import { connect } from "node:net";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import type { TestCluster } from "../../../../testing/harness/cluster.ts";
import { get, put } from "../../../../testing/harness/keys.ts";
import { memberIds, removeMember } from "../../../../testing/harness/members.ts";
import { initialCluster, newMember } from "../../../../testing/harness/member.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { until } from "../../../../testing/harness/until.ts";
import { encodeWireMessage, varint, WireType } from "../../../../testing/harness/wire-message.ts";
import type { WireFields } from "../../../../testing/harness/wire-message.ts";

const GROWTH_MAX_BYTES = 200 * 1024 * 1024;
const HUGE = 1n << 40n;

const { App, AppResp, Heartbeat } = WireType;

let cluster: TestCluster;
let leader: Member;
let follower: Member;
let ids: { readonly leader: bigint; readonly follower: bigint; readonly removed: bigint };
let headers: Readonly<Record<string, string>>;
let term: bigint;
let memoryBefore: number;

describe.each(["kv", "node"])("with --http-engine=%s", (engine) => {
  beforeAll(async () => {
    cluster = await startCluster(3, { flagsOf: () => [`--http-engine=${engine}`] });
    leader = await cluster.leader();
    const [kept, removed] = cluster.others(leader);
    if (kept === undefined || removed === undefined) throw new Error("no followers");
    follower = kept;
    const byName = await memberIds(leader.clientUrl);
    const idOf = (member: Member) => BigInt(`0x${byName.get(member.name) ?? ""}`);
    ids = { leader: idOf(leader), follower: idOf(follower), removed: idOf(removed) };
    await removeMember(leader.clientUrl, ids.removed.toString(16));
    await removed.process.exit();
    const reply = await fetch(`${leader.clientUrl}/v2/keys/`);
    term = BigInt(reply.headers.get("x-raft-term") ?? "");
    headers = {
      "X-Etcd-Cluster-ID": reply.headers.get("x-etcd-cluster-id") ?? "",
      "X-Server-Version": "2.3.0",
      "X-Min-Cluster-Version": "2.2.0",
    };
    memoryBefore = await memoryOf(leader);
  });
  afterAll(() => cluster[Symbol.asyncDispose]());

  test.each<[string, Readonly<Record<string, string>>, string]>([
    ["from another cluster", { "X-Etcd-Cluster-ID": "1234" }, "412 cluster ID mismatch\n"],
    ["from a newer release", { "X-Min-Cluster-Version": "3.0.0" }, "412 incompatible version\n"],
    ["from an older release", { "X-Server-Version": "2.1.3" }, "412 incompatible version\n"],
  ])("rejects a message %s", async (_name, changed, reply) => {
    const message = encode({ type: Heartbeat, to: ids.leader, from: ids.follower, term });

    expect(await post(leader, message, { ...headers, ...changed })).toBe(reply);
  });

  test.each<[string, () => Uint8Array]>([
    ["random bytes", () => Uint8Array.from({ length: 512 }, (_, i) => (i * 151 + 7) % 256)],
    ["a truncated message", () => encode({ type: Heartbeat, from: HUGE }).subarray(0, 5)],
    ["an entry with a huge length prefix", () => Uint8Array.from([8, 3, 58, ...varint(HUGE), 1, 2, 3])],
    ["a snapshot with a huge length prefix", () => Uint8Array.from([8, 7, 74, ...varint(HUGE), 1, 2, 3])],
  ])("rejects %s", async (_name, body) => {
    expect(await post(leader, body())).toBe("400 error unmarshaling raft message\n");
  });

  test("rejects a message from a removed member, which makes that member stop", async () => {
    const message = encode({ type: Heartbeat, to: ids.leader, from: ids.removed, term });

    expect(await post(leader, message)).toMatch(/^403 .*removed member/);
    const stream = await fetch(`${leader.peerUrl}/raft/stream/message/${ids.removed.toString(16)}`, {
      headers,
    });
    expect(stream.status).toBe(410);
    await stream.body?.cancel();
  });

  test("rejects streams from an unknown member or another cluster", async () => {
    const stream = `${leader.peerUrl}/raft/stream/msgapp/1234`;
    const replies = await Promise.all([
      fetch(stream, { headers }),
      fetch(stream, { headers: { ...headers, "X-Etcd-Cluster-ID": "1234" } }),
    ]);

    expect(
      await Promise.all(replies.map(async (reply) => `${reply.status} ${await reply.text()}`)),
    ).toStrictEqual(["404 error sender not found\n", "412 cluster ID mismatch\n"]);
  });

  test("rejects a merged snapshot with a huge length prefix", async () => {
    const body = Uint8Array.from([0, 0, 1, 0, 0, 0, 0, 0, 8, 7]);
    const response = await fetch(`${leader.peerUrl}/raft/snapshot`, { method: "POST", headers, body });

    expect(`${response.status} ${await response.text()}`).toMatch(/^400 failed to decode raft message/);
  });

  test("logs a truncated snapshot and removes its file", async () => {
    const head = [8, 7, 74, ...varint(HUGE), 10, ...varint(HUGE - 100n)];
    const body = Buffer.concat([Uint8Array.from(head), new Uint8Array(3_000_000)]);

    expect(await post(follower, body)).toBe("400 failed to receive snapshot (unexpected EOF)\n");

    await follower.process.logged(/code=snapshot-rejected/);
    expect(await readdir(`${follower.dataDir}/member/snap`)).toStrictEqual([]);
  });

  test("survives a truncated request body", async () => {
    const { hostname, port } = new URL(leader.peerUrl);
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}`);
    const socket = connect(Number(port), hostname);
    socket.end(
      ["POST /raft HTTP/1.1", "Host: localhost", ...lines, "Content-Length: 100", "", "\x08\x08"].join(
        "\r\n",
      ),
    );
    await once(socket.resume(), "close");

    expect((await put(leader.clientUrl, "/cut", "x")).value).toBe("x");
  });

  test("rejects a huge Content-Length without waiting for the body", async () => {
    const { hostname, port } = new URL(leader.peerUrl);
    const socket = connect(Number(port), hostname).setEncoding("utf8");
    let reply = "";
    socket.on("data", (text: string) => (reply += text));
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}`);
    socket.write(
      ["POST /raft HTTP/1.1", "Host: localhost", ...lines, `Content-Length: ${HUGE}`, "", "some"].join(
        "\r\n",
      ),
    );

    await until("a response", () => (reply.includes("\r\n") ? true : null));
    socket.destroy();

    expect(reply).toMatch(/^HTTP\/1\.1 4\d\d /);
  });

  test.each<[string, () => readonly [Member, WireFields]]>([
    ["an append far beyond the end of the log", () => [follower, forged(App, { index: HUGE, commit: HUGE })]],
    ["an acknowledgement of entries that were never sent", () => [leader, forged(AppResp, { index: HUGE })]],
    [
      "a second leader of the same term",
      () => [leader, { ...forged(App), to: ids.leader, from: ids.follower }],
    ],
    ["a heartbeat from an unknown member", () => [follower, { ...forged(Heartbeat), from: 0x1234n }]],
  ])("survives %s", async (_name, make) => {
    const [target, message] = make();

    await post(target, encode({ ...message, to: target === leader ? ids.leader : ids.follower }));

    const written = await until("a write", () => put(leader.clientUrl, "/after", "x", { timeoutMs: 2_000 }));
    const arrived = await until("the write to arrive", async () => {
      const node = await get(follower.clientUrl, "/after");
      return node.modifiedIndex >= written.modifiedIndex ? node : null;
    });
    expect(arrived.value).toBe("x");
  });

  test("the members still serve and have not allocated the announced sizes", async () => {
    expect(await memoryOf(leader)).toBeLessThan(memoryBefore + GROWTH_MAX_BYTES);
    expect((await put(follower.clientUrl, "/end", "x")).value).toBe("x");
  });

  test("ignores a commit index above the acknowledged index and logs it once", async () => {
    const { pid } = follower.process;
    for (const commit of [HUGE, HUGE + 1n, 10_000_000n]) {
      await post(follower, encode({ ...forged(Heartbeat, { commit }), to: ids.follower }));
    }
    await post(
      follower,
      encode({ ...forged(Heartbeat, { commit: HUGE, term: term + 1n }), to: ids.follower }),
    );

    await follower.process.logged(/code=heartbeat-commit-ahead/);
    expect(follower.process.log.match(/code=heartbeat-commit-ahead/g)).toHaveLength(1);
    const written = await put(leader.clientUrl, "/forged", "x");
    expect(await until("the write to arrive", () => get(follower.clientUrl, "/forged"))).toStrictEqual(
      written,
    );
    const reply = await fetch(`${follower.clientUrl}/v2/keys/`);
    expect(BigInt(reply.headers.get("x-raft-term") ?? "")).toBe(term);
    expect(follower.process.pid).toBe(pid);
  });

  test("ignores such a commit index after a restart too, once the leader's entries have arrived", async () => {
    // Until then it is indistinguishable from a disk that lost acknowledged entries. etcd panics in both
    // cases.
    await follower.crash();
    await follower.start();
    const before = await until("a write", () => put(leader.clientUrl, "/again", "x", { timeoutMs: 2_000 }));
    await until("the write to arrive", async () => {
      const node = await get(follower.clientUrl, "/again");
      return node.modifiedIndex >= before.modifiedIndex ? node : null;
    });

    // The leader may have lost quorum and been re-elected in a new term.
    const reply = await fetch(`${follower.clientUrl}/v2/keys/`);
    term = BigInt(reply.headers.get("x-raft-term") ?? "");

    await post(follower, encode({ ...forged(Heartbeat, { commit: HUGE }), to: ids.follower }));

    await follower.process.logged(/code=heartbeat-commit-ahead/);
    const written = await put(leader.clientUrl, "/still", "x");
    expect(await until("the write to arrive", () => get(follower.clientUrl, "/still"))).toStrictEqual(
      written,
    );
    expect((await get(follower.clientUrl, "/after")).value).toBe("x");
  });

  test("redials a peer whose streams have huge, truncated or random frames", async () => {
    const frames = [
      Buffer.from("000001000000000000000001020304", "hex"), // a length of 2^40
      Buffer.from("ffffffffffffffff0102", "hex"),
      Buffer.from("01ffffffffffffffff", "hex"), // an endless msgappv2 entry count
      Buffer.from("0000000000000010080801", "hex"), // truncated
      Buffer.from(Uint8Array.from({ length: 4_096 }, (_, i) => (i * 151 + 7) % 256)),
    ];
    let streamCount = 0;
    await using bad = await newMember("bad");
    await using server = await newMember("good");
    const { hostname, port } = new URL(bad.peerUrl);
    const badPeer = createServer((request, response) => {
      response.setHeader("X-Server-Version", "2.3.0");
      response.setHeader("X-Etcd-Cluster-ID", String(request.headers["x-etcd-cluster-id"] ?? ""));
      response.end(request.url?.startsWith("/raft/stream/") ? frames[streamCount++ % frames.length] : "");
    }).listen(Number(port), hostname);
    server.spawn([...initialCluster([server, bad]), `--http-engine=${engine}`]);
    await until("its first response", () => fetch(`${server.clientUrl}/version`));
    const before = await memoryOf(server);

    await until("streams", () => (streamCount >= 4 * frames.length ? true : null));
    badPeer.closeAllConnections();
    badPeer.close();

    expect((await fetch(`${server.clientUrl}/version`)).status).toBe(200);
    expect(await memoryOf(server)).toBeLessThan(before + GROWTH_MAX_BYTES);
  });
});

/** Builds a message that appears to come from the expected sender of its type. */
function forged(type: bigint, fields: Partial<WireFields> = {}): WireFields {
  return { type, from: type === AppResp ? ids.follower : ids.leader, term, ...fields };
}

async function post(
  target: Member,
  body: Uint8Array,
  sent: Readonly<Record<string, string>> = headers,
): Promise<string> {
  const response = await fetch(`${target.peerUrl}/raft`, {
    method: "POST",
    headers: sent,
    body: Uint8Array.from(body),
  });
  return `${response.status} ${await response.text()}`;
}

/** Encodes a message whose logTerm defaults to its term. */
function encode(fields: WireFields): Uint8Array {
  return encodeWireMessage({ logTerm: fields.term ?? 0n, ...fields });
}

/** Returns a member's resident memory in bytes. */
async function memoryOf(member: Member): Promise<number> {
  const status = await readFile(`/proc/${member.process.pid}/status`, "utf8");
  return Number(/^VmRSS:\s+(\d+) kB/m.exec(status)?.[1]) * 1024;
}
