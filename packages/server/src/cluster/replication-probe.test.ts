import { parseNodeId } from "@kv/raft/codec";
import { expect, test } from "vitest";
import { MemoryServer } from "../../test/support/http/memory-server.ts";
import { memberStatus } from "./member-status.ts";
import { findReplicating, isReplicating, type ReplicationProbeDeps } from "./replication-probe.ts";

const [LEADER, FOLLOWER, FROZEN] = [parseNodeId("1"), parseNodeId("2"), parseNodeId("3")];
const STATUS = memberStatus(new MemoryServer(() => 0n), 0);

/** A cluster that commits ten entries between polls. `match` gives the follower's progress. */
function cluster(match: (commit: number) => number, down: readonly string[] = []): ReplicationProbeDeps {
  let commit = 100;
  return {
    electionMs: 1_000,
    leader: () => LEADER,
    clock: {
      after(_, callback) {
        commit += 10;
        callback();
        return () => undefined;
      },
    },
    async probe(id) {
      if (id === FROZEN) return new Promise(() => undefined);
      if (down.includes(id)) return { isReachable: false, status: null };
      const followers = { [FOLLOWER]: { behind: commit - match(commit), latencyMs: 1 } };
      return {
        isReachable: true,
        status: { ...STATUS, commit, followers: id === LEADER ? followers : null },
      };
    },
  };
}

test.each([
  ["trails a busy leader", true, cluster((commit) => commit - 25)],
  ["responds but acknowledges nothing", false, cluster(() => 99)],
  ["has every entry but has just failed", false, cluster((commit) => commit, [FOLLOWER])],
  ["responds while the leader is down", true, cluster(() => 0, [LEADER])],
])("a follower that %s counts as replicating: %s", async (_, expected, deps) => {
  expect(await isReplicating(FOLLOWER, deps)).toBe(expected);
});

test("a frozen member does not delay a result that the others decide", async () => {
  const deps = cluster((commit) => commit);
  expect(await findReplicating([FROZEN, LEADER, FOLLOWER], 2, deps)).toEqual(new Set([LEADER, FOLLOWER]));
});
