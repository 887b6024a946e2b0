// Tests which leader is reported when members disagree.

import { parseNodeId } from "@kv/raft/codec";
import type { NodeId } from "@kv/raft";
import { expect, test, vi } from "vitest";
import { memberStatus, parseMemberStatus } from "../../cluster/member-status.ts";
import type { MemberStatus } from "../../api/status-api.ts";
import { ManualClock } from "../../../test/support/server.ts";
import { Stats } from "../../stats/stats.ts";
import type { MemberProbeResult } from "../../api/server-api.ts";
import { MemoryServer } from "../../../test/support/http/memory-server.ts";
import { startedServer } from "../../../test/support/http/started-server.ts";
import type { EtcdServer } from "../../server.ts";
import { clusterView } from "./cluster-view.ts";

const IDS = ["a", "b", "c"].map(parseNodeId);
const [A, B, C] = IDS as [NodeId, NodeId, NodeId];
const UNREACHABLE: MemberProbeResult = { isReachable: false, status: null };
const ETCD: MemberProbeResult = { isReachable: true, status: null };

/** Starts the queried member, which considers `known` the leader. */
async function probingServer(known: NodeId, responses: readonly MemberProbeResult[]): Promise<EtcdServer> {
  const server = await startedServer();
  vi.spyOn(server, "leader", "get").mockReturnValue(known);
  vi.spyOn(server, "members").mockReturnValue(
    IDS.map((id) => ({ id, name: id, peerUrls: [], clientUrls: [] })),
  );
  vi.spyOn(server, "memberStatuses").mockResolvedValue(
    new Map(IDS.map((id, at) => [id, responses[at] ?? UNREACHABLE])),
  );
  return server;
}

const status: MemberStatus = memberStatus(new MemoryServer(() => 0n), 1_800_000_000_000);
const follows = (leader: NodeId | null): MemberProbeResult => ({
  isReachable: true,
  status: { ...status, leader },
});

test.each<
  readonly [what: string, known: NodeId, responses: readonly MemberProbeResult[], leader: NodeId | null]
>([
  ["all agree", A, [follows(A), follows(A), follows(A)], A],
  ["one is away", A, [follows(A), follows(A), UNREACHABLE], A],
  ["the leader is away, and nobody has missed it yet", C, [follows(C), follows(C), UNREACHABLE], null],
  ["the leader has lost the others", A, [follows(A), UNREACHABLE, UNREACHABLE], null],
  ["an old leader does not know of the new one", A, [follows(A), follows(B), follows(B)], B],
  ["they are choosing", A, [follows(null), follows(null), follows(A)], null],
  ["a member of etcd leads", B, [follows(B), ETCD, follows(B)], B],
  ["all others are members of etcd", B, [follows(B), ETCD, ETCD], B],
])("%s", async (_, known, responses, leader) => {
  await using server = await probingServer(known, responses);

  expect((await clusterView(server)).leader).toBe(leader);
});

test("reports the probe round trip as follower latency, not the send time", () => {
  class Leader extends MemoryServer {
    override raftStatus(): ReturnType<MemoryServer["raftStatus"]> {
      const alone = super.raftStatus();
      const [own] = Object.values(alone.progress ?? {});
      return { ...alone, progress: own === undefined ? null : { [B]: own, [C]: own } };
    }
  }
  const leader = new Leader(() => 0n);
  const stats = new Stats("a", A, new ManualClock());
  for (const id of [B, C]) stats.followerSucceeded(id, 0.05, "msgappv2");
  stats.probed(B, 250, 0);
  leader.followers = stats.followers();

  const { followers } = memberStatus(leader, 0);

  expect([followers?.[B]?.latencyMs, followers?.[C]?.latencyMs]).toStrictEqual([250, null]);
});

test("rejects a malformed status and ignores unknown fields", () => {
  expect(parseMemberStatus(JSON.stringify({ ...status, more: 1 }))).toEqual(status);
  expect(parseMemberStatus("{}")).toBeNull();
  expect(parseMemberStatus("<html>")).toBeNull();
});

test.each([0, 1, 2, 3, 4])(
  "at level %i, advises an upgrade only if it enables features",
  async (featureLevel) => {
    await using server = await probingServer(A, []);
    vi.spyOn(server, "featureLevel", "get").mockReturnValue(featureLevel);

    expect(await clusterView(server)).toMatchObject({
      featureLevel,
      upgradeCommand: featureLevel === 4 ? null : "kvctl cluster upgrade",
    });
  },
);
