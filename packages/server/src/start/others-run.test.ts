import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { parseNodeId } from "@kv/raft/codec";
import { systemHosts } from "@kv/rafthttp";
import { encodeMemberContext, newMember } from "../cluster/member.ts";
import type { MemberStatus } from "../cluster/member-status.ts";
import { refuseWhileOthersLead } from "./others-run.ts";

const OWN = parseNodeId("a");
const OTHER = parseNodeId("b");

const LED: MemberStatus = {
  id: OTHER,
  role: "leader",
  term: 2,
  leader: OTHER,
  commit: 5,
  etcdIndex: 3,
  uptimeMs: 1,
  memoryBytes: 1,
  version: "2.3.8",
  leadingMs: 1,
  followers: {},
};

/** Asks for the member OTHER at a port where the first questions are broken off, and the later ones have this answer. */
async function askOther(
  answer: MemberStatus,
  electionMs: number,
  lostCount = 1,
  host = "127.0.0.1",
): Promise<void> {
  let questions = 0;
  const server = createServer((request, response) => {
    if (++questions <= lostCount) request.socket.destroy();
    else response.end(JSON.stringify(answer));
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as AddressInfo;
  const members = [newMember(OWN, ["http://127.0.0.1:1"]), newMember(OTHER, [`http://${host}:${port}`])];
  try {
    const byId = new Map(members.map((member) => [member.id, member]));
    await refuseWhileOthersLead(OWN, byId, { electionMs, peerTls: null });
  } finally {
    server.closeAllConnections();
    server.close();
  }
}

test("a member that starts at the same time is waited for", async () => {
  // However slow this machine is, there is time for a second question.
  await expect(askOther(LED, 10_000)).rejects.toMatchObject({ code: "E_BOOTSTRAPPED" });
});

test("a member is found whose name takes longer to look up than a question may take", async () => {
  const known = delay(2_500);
  using _ = vi.spyOn(systemHosts, "lookup").mockImplementation((_name, _options, answer) => {
    void known.then(() => answer(null, [{ address: "127.0.0.1", family: 4 }]));
  });

  await expect(askOther(LED, 20, 0, "other.example")).rejects.toThrow("has a leader");
});

test("a member that only lacks this one to have a leader is not ended", async () => {
  await expect(askOther({ ...LED, role: "follower", leader: null }, 20, 0)).rejects.toThrow(
    "there is a majority with this one",
  );
});

test("a member of another cluster, whose URL was added by mistake, does not count", async () => {
  const stranger = parseNodeId("c");
  await expect(askOther({ ...LED, id: stranger, leader: stranger }, 200)).resolves.toBeUndefined();
});

/**
 * Asks a member of etcd, which tells only who belongs to its cluster. `isCopy`: this member runs there as well; `isJoining`: its
 * own log does not name it yet.
 */
async function askEtcd(isCopy: boolean, isJoining: boolean = false): Promise<void> {
  const server = createServer((request, response) => {
    response.statusCode = request.url === "/members" ? 200 : 404;
    const list = listed.map((member) => Buffer.from(encodeMemberContext(member)).toString());
    response.setHeader("X-Etcd-Cluster-ID", "5e9009d684e07c95").end(`[${list.join(",")}]`);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const own = newMember(OWN, [isCopy ? url : "http://127.0.0.1:1"]);
  const listed = [own, newMember(OTHER, [url])];
  const members = new Map(listed.slice(isJoining ? 1 : 0).map((member) => [member.id, member]));
  try {
    await refuseWhileOthersLead(OWN, members, { electionMs: 20, peerTls: null });
  } finally {
    server.closeAllConnections();
    server.close();
  }
}

test("members of etcd and of earlier releases are not ended either while they run", async () => {
  await expect(askEtcd(false)).rejects.toThrow("there is a majority with this one");
});

test("a copy of a member may begin a cluster of its own beside those of etcd", async () => {
  await expect(askEtcd(true)).resolves.toBeUndefined();
});

test("a member that was just added does not end the cluster that it joins", async () => {
  await expect(askEtcd(false, true)).rejects.toThrow("this one was added to it");
});
