// Checks how a removed member finds its successor, and how it sets its data aside.

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { parseNodeId } from "@kv/raft/codec";
import { nodeFileSystem } from "@kv/wal";
import { describe, expect, test } from "vitest";
import { PowerLossModel } from "../../../../testing/support/power-loss.mjs";
import type { Member } from "../api/server-api.ts";
import type { MemberReport } from "../cluster/peer-reports.ts";
import { systemClock } from "../runtime/clock.ts";
import { memberConfig, rememberingLogger } from "../../test/support/server.ts";
import { pollSuccessor, setAsideIfReplaced } from "./replaced-data.ts";

const member = (id: string): Member =>
  ({ id, name: "c", peerUrls: ["http://c:2380"] as readonly string[] }) as Member;
const report = (isLeader: boolean, members: readonly Member[]): MemberReport =>
  ({ isLeader, members }) as MemberReport;

test.each([
  ["waits for a peer that is replaying its WAL", false, "2"],
  ["stays out if the leader lists no successor", true, null],
])("a removed member %s", async (_name, isLeader, successor) => {
  const reports = [report(isLeader, []), report(isLeader, [member("2")])];
  const context = { clock: systemClock, isCancelled: () => false };

  expect(await pollSuccessor(context, member("1"), () => Promise.resolve(reports.splice(0, 1)))).toBe(
    successor,
  );
});

/** Removes member 1 of cluster c1. Its only peer is the leader, and lists member 2 in its place. */
async function setAside(disk: PowerLossModel, walDir: string | null, changes: object = {}): Promise<boolean> {
  const members = [{ ...member("2"), clientUrls: [] }];
  const response = {
    state: "member",
    id: "3",
    clusterId: "c1",
    isLeader: true,
    isAuto: true,
    members,
    ...changes,
  };
  await using peer = createServer((_, reply) => reply.end(JSON.stringify(response))).listen(0, "127.0.0.1");
  await once(peer, "listening");
  const config = memberConfig(join(disk.path, "data"), {
    name: "c",
    walDir: walDir && join(disk.path, walDir),
    initialCluster: `c=http://c:2380,peer=http://127.0.0.1:${(peer.address() as AddressInfo).port}`,
    initialClusterState: "auto",
    replaceEtcd3: true,
    initialAdvertisePeerUrls: ["http://c:2380"],
  });
  return await setAsideIfReplaced({
    id: parseNodeId("1"),
    clusterId: parseNodeId("c1"),
    members: [],
    config,
    clock: { ...systemClock, after: (_delayMs, callback) => systemClock.after(0, callback) },
    logger: rememberingLogger([]),
    fileSystem: nodeFileSystem,
    random: () => 0,
  });
}

describe.each([null, "wal"])("with --wal-dir %s", (walDir) => {
  const wal = walDir ?? "data/member/wal";
  const data = {
    "data/member/snap": null,
    "data/member/snap/1.snap": "snapshot",
    [wal]: null,
    [`${wal}/0.wal`]: "segment",
  };

  test("no power loss loses the old data or leaves it next to the new identity", async () => {
    using disk = await PowerLossModel.start();
    disk.restore(data);

    expect(await setAside(disk, walDir)).toBe(true);

    expect(disk.durable()).toEqual(disk.visible());
    expect(Object.keys(disk.durable())).toContain("data/member/replace-etcd3");
    for (const state of disk.crashStates()) {
      expect(Object.values(state)).toEqual(expect.arrayContaining(["snapshot", "segment"]));
      if ("data/member/join-state" in state) expect(Object.keys(state)).not.toContain(`${wal}/0.wal`);
    }
  });

  test.each([
    ["belongs to another cluster", { clusterId: "c2" }],
    ["has another name", { members: [{ ...member("2"), name: "d", clientUrls: [] }] }],
    ["has another address", { members: [{ ...member("2"), peerUrls: ["http://d:2380"], clientUrls: [] }] }],
  ])("the data stays if the apparent successor %s", async (_name, changes) => {
    using disk = await PowerLossModel.start();
    disk.restore(data);
    const before = disk.visible();

    expect(await setAside(disk, walDir, changes)).toBe(false);

    expect(disk.visible()).toEqual(before);
  });
});
