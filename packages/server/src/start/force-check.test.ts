// The probing around the rules for --force-new-cluster, against fake peers. decide-start.test.ts has the rules.

import { once } from "node:events";
import { mkdir } from "node:fs/promises";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { parseNodeId, type NodeId } from "@kv/raft";
import { systemHosts } from "@kv/rafthttp/internal";
import { encodeMemberContext, newMember } from "../cluster/member.ts";
import type { ServerConfig } from "../config/config.ts";
import type { Member } from "../api/server-api.ts";
import { memberConfig, startContext, temporaryDirectory } from "../../test/support/server.ts";
import type { StartContext } from "./context.ts";
import { mayForceNewCluster } from "./force-check.ts";
import { updateForceMarker } from "../datadir/markers.ts";
import { detectSplitBrain, previousPeers } from "../guards/split-brain.ts";

const [OWN, OTHER, BACKUP, UNRELATED] = [
  parseNodeId("a"),
  parseNodeId("b"),
  parseNodeId("c"),
  parseNodeId("d"),
];
const IDS = { id: OWN, clusterId: parseNodeId("c1") };
const DOWN = "http://127.0.0.1:1";

async function listen(listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, "127.0.0.1");
  onTestFinished(() => {
    server.closeAllConnections();
    server.close();
  });
  await once(server, "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Starts a peer that resets its first `resetCount` requests and then reports this status. */
function kvPeer(id: NodeId, leader: NodeId | null, resetCount = 0): Promise<string> {
  const counts = { term: 2, commit: 5, etcdIndex: 3, uptimeMs: 1, memoryBytes: 1 };
  const status = {
    id,
    leader,
    role: "follower",
    version: "2.3.8",
    leadingMs: null,
    followers: null,
    ...counts,
  };
  let requestCount = 0;
  return listen((request, response) => {
    if (++requestCount <= resetCount) request.socket.destroy();
    else response.end(JSON.stringify(status));
  });
}

function contextOf(options: Partial<ServerConfig>, lines: string[] = []): StartContext {
  const config = memberConfig("/nonexistent", { electionMs: 20, ...options });
  return startContext(config, lines);
}

function force(otherUrl: string, electionMs = 20): Promise<boolean> {
  const members = [newMember(OWN, [DOWN]), newMember(OTHER, [otherUrl])];
  return mayForceNewCluster({ ...IDS, members }, [], contextOf({ electionMs }));
}

/** A timer that fires immediately. */
function after(_delayMs: number, callback: () => void): () => void {
  const timer = setImmediate(callback);
  return () => clearImmediate(timer);
}

const rejection = (code: string) => ({ code: "E_BOOTSTRAPPED", fields: { code } });

test("waits for a peer that is starting at the same time", async () => {
  // The long election timeout leaves time for a second probe on any machine.
  const start = force(await kvPeer(OTHER, OTHER, 1), 10_000);

  await expect(start).rejects.toMatchObject(rejection("old-cluster-has-leader"));
});

test("finds a peer whose DNS lookup takes longer than the probe timeout", async () => {
  const resolved = delay(1_500);
  using _ = vi.spyOn(systemHosts, "lookup").mockImplementation((_name, _options, callback) => {
    void resolved.then(() => callback(null, [{ address: "127.0.0.1", family: 4 }]));
  });
  const url = (await kvPeer(OTHER, OTHER)).replace("127.0.0.1", "other.example");

  await expect(force(url)).rejects.toMatchObject(rejection("old-cluster-has-leader"));
});

test("rejects the start if a leaderless peer has quorum with this member", async () => {
  await expect(force(await kvPeer(OTHER, null))).rejects.toMatchObject(rejection("old-cluster-has-quorum"));
});

test("ignores a member of another cluster whose URL was added by mistake", async () => {
  expect(await force(await kvPeer(UNRELATED, UNRELATED))).toBe(true);
});

/** Forces a start alongside an etcd member, which reports its membership but no status. */
async function forceAlongsideEtcd(role: "member" | "copy" | "joining"): Promise<boolean> {
  const url = await listen((request, response) => {
    response.statusCode = request.url === "/members" ? 200 : 404;
    const list = listed.map((member) => Buffer.from(encodeMemberContext(member)).toString());
    response.setHeader("X-Etcd-Cluster-ID", IDS.clusterId).end(`[${list.join(",")}]`);
  });
  const listed: Member[] = [newMember(OWN, [role === "copy" ? url : DOWN]), newMember(OTHER, [url])];
  const members = listed.slice(role === "joining" ? 1 : 0);
  return mayForceNewCluster({ ...IDS, members }, [], contextOf({}));
}

test("protects running members of etcd and of older releases", async () => {
  await expect(forceAlongsideEtcd("member")).rejects.toMatchObject(rejection("old-cluster-has-quorum"));
});

test("lets a copy of a running member form its own cluster alongside etcd", async () => {
  expect(await forceAlongsideEtcd("copy")).toBe(true);
});

test("protects the cluster that this member was just added to", async () => {
  await expect(forceAlongsideEtcd("joining")).rejects.toMatchObject(rejection("old-cluster-expects-member"));
});

test("ignores the flag if the previous start had it, except in a copy of a running member", async () => {
  await using directory = await temporaryDirectory();
  const options = { dataDir: directory.path, electionMs: 0 };
  const context = contextOf({ ...options, forceNewCluster: true });
  await mkdir(context.paths.member);
  const other = { ...newMember(OTHER, [DOWN]), clientUrls: ["http://127.0.0.1:2"] };
  const mayForce = (ownUrl: string): Promise<boolean> =>
    mayForceNewCluster({ ...IDS, members: [newMember(OWN, [ownUrl]), other] }, [], context);

  expect(await mayForce(DOWN)).toBe(true);
  await updateForceMarker(context, true);
  expect(await mayForce(DOWN)).toBe(false);
  expect(await mayForce(await kvPeer(OWN, null))).toBe(true);
  await updateForceMarker(contextOf(options), false);
  expect(await mayForce(DOWN)).toBe(true);
});

test.each([
  ["a backup replaces one member of a running cluster", BACKUP, DOWN, OTHER, ["old-cluster-still-running"]],
  ["two survivors were both forced", OWN, DOWN, OTHER, ["old-cluster-still-running"]],
  ["the same backup runs on two machines", BACKUP, DOWN, BACKUP, ["backup-restored-twice"]],
  ["a new member has joined at an old URL", BACKUP, DOWN, UNRELATED, []],
  ["a backup is tried at a different URL", BACKUP, "http://127.0.0.1:2", OTHER, []],
])("split-brain detection when %s", async (_name, id, ownUrl, respondingId, codes) => {
  const members = [newMember(OWN, [DOWN]), newMember(OTHER, [await kvPeer(respondingId, respondingId, 1)])];
  const lines: string[] = [];
  const { config, logger } = contextOf(
    { advertiseClientUrls: [], initialAdvertisePeerUrls: [ownUrl] },
    lines,
  );
  const context = { ...IDS, id, config, clock: { after }, isCancelled: () => false };

  await detectSplitBrain(previousPeers(id, members, config), context, logger);

  expect(lines.map((line) => /code=(\S+)/.exec(line)?.[1])).toEqual(codes);
});
