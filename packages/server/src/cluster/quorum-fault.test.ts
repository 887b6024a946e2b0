import { NONE, type NodeId } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { MemoryServer } from "../../test/support/http/memory-server.ts";
import type { DiskStatus } from "../api/status-api.ts";
import { memberStatus } from "./member-status.ts";
import { findQuorumFault, findQuorumFaults, quorumFaultIn, type QuorumFaultDeps } from "./quorum-fault.ts";

const [LEADER, FOLLOWER, FROZEN] = [parseNodeId("1"), parseNodeId("2"), parseNodeId("3")];
const STATUS = memberStatus(new MemoryServer(() => 0n), 0);
const ELECTION_MS = 1_000;

interface Situation {
  /** The time that the judged member needs to save an entry, and to acknowledge it. */
  readonly saveMs?: number;
  readonly acknowledgeMs?: number;
  readonly disk?: Partial<DiskStatus>;
  readonly program?: "kv" | "kv 1.5" | "etcd";
  readonly leader?: NodeId;
  readonly down?: readonly NodeId[];
}

/** A cluster that commits an entry every millisecond. */
function cluster(situation: Situation): QuorumFaultDeps {
  const { saveMs = 0, acknowledgeMs = saveMs, program = "kv", leader = LEADER, down = [] } = situation;
  let nowMs = 10_000;
  return {
    electionMs: ELECTION_MS,
    leader: () => leader,
    commit: () => nowMs,
    clock: {
      now: () => nowMs,
      after(delayMs, callback) {
        nowMs += delayMs;
        callback();
        return () => undefined;
      },
    },
    async probe(id) {
      if (id === NONE || down.includes(id)) return { isReachable: false, status: null };
      if (program === "etcd") return { isReachable: true, status: null };
      const disk = {
        savedIndex: nowMs - saveMs,
        savedTerm: 1,
        waitMs: 0,
        isThrottled: false,
        ...situation.disk,
      };
      const followers = id === leader ? { [FOLLOWER]: { behind: acknowledgeMs, latencyMs: 1 } } : null;
      // The judged member may not know the commit index, so that the local one must count.
      const commit = id === leader ? nowMs : 0;
      return {
        isReachable: true,
        status: { ...STATUS, commit, followers, ...(program === "kv" && { disk }) },
      };
    },
  };
}

test("a member counts exactly if it responds, saves and catches up, in any role and with or without a leader", async () => {
  const situation = fc.record({
    id: fc.constantFrom(LEADER, FOLLOWER),
    leader: fc.constantFrom(LEADER, NONE),
    isDown: fc.boolean(),
    saveMs: fc.constantFrom(0, 250, ELECTION_MS, ELECTION_MS + 1, 5_000),
    waitMs: fc.constantFrom(0, ELECTION_MS - 1, ELECTION_MS),
    isThrottled: fc.boolean(),
  });
  const property = fc.property(situation, async ({ id, leader, isDown, saveMs, ...disk }) => {
    const faults = [
      isDown && "unreachable",
      disk.waitMs >= ELECTION_MS && "disk stalled",
      disk.isThrottled && "snapshot stalled",
      saveMs > ELECTION_MS && "lagging",
    ];

    const fault = await findQuorumFault(id, cluster({ leader, saveMs, disk, down: isDown ? [id] : [] }));

    expect(fault).toBe(faults.find(Boolean) ?? null);
  });
  await fc.assert(property, { numRuns: 1_000 });
});

test.each<[string, NodeId, Situation, string | null]>([
  ["a follower whose acknowledgements are lost", FOLLOWER, { acknowledgeMs: 5_000 }, "lagging"],
  ["a member that the leader does not know", FROZEN, {}, "lagging"],
  ["a follower that saves while the leader is down", FOLLOWER, { down: [LEADER] }, null],
  ["a lagging follower of kv 1.5", FOLLOWER, { program: "kv 1.5", saveMs: 5_000 }, "lagging"],
  ["a leader of kv 1.5", LEADER, { program: "kv 1.5", saveMs: 5_000 }, null],
  ["a follower of an etcd leader", FOLLOWER, { program: "etcd", saveMs: 5_000 }, null],
])("judges %s", async (_, id, situation, expected) => {
  expect(await findQuorumFault(id, cluster(situation))).toBe(expected);
});

test("a frozen member does not delay a result that the others decide", async () => {
  const faultOf = (id: NodeId) =>
    id === FROZEN ? new Promise<null>(() => undefined) : Promise.resolve(null);

  expect(await findQuorumFaults([FROZEN, LEADER, FOLLOWER], 2, faultOf)).toEqual(new Map());
});

test("returns every fault if too few members count", async () => {
  const faultOf = async (id: NodeId) => (id === LEADER ? null : ("lagging" as const));

  const faults = await findQuorumFaults([FROZEN, LEADER, FOLLOWER], 2, faultOf);

  expect([...faults.keys()]).toEqual([FROZEN, FOLLOWER]);
});

test("a member that the result lacks does not count", () => {
  const faults = new Map([[LEADER, null]]);

  expect([quorumFaultIn(faults, LEADER), quorumFaultIn(faults, FOLLOWER)]).toEqual([null, "unreachable"]);
});

test("a member must reach the highest commit index that any of the queried members knows", async () => {
  const index = fc.integer({ min: 0, max: 4 });
  const indexes = fc.record({ local: index, own: index, leader: index, saved: index });
  const property = fc.property(indexes, async ({ local, own, leader, saved }) => {
    const disk = { savedIndex: saved, savedTerm: 1, waitMs: 0, isThrottled: false };
    const followers = { [FOLLOWER]: { behind: Math.max(0, leader - saved), latencyMs: 1 } };
    const probe: QuorumFaultDeps["probe"] = async (id) => ({
      isReachable: true,
      status: id === LEADER ? { ...STATUS, commit: leader, followers } : { ...STATUS, commit: own, disk },
    });

    const fault = await findQuorumFault(FOLLOWER, { ...cluster({}), commit: () => local, probe });

    // A leader that lacks a commit of another member has been replaced, so its report proves nothing.
    expect(fault).toBe(Math.min(saved, leader) >= Math.max(local, own, leader) ? null : "lagging");
  });
  await fc.assert(property, { numRuns: 1_000 });
});
