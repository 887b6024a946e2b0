import { expect, test } from "vitest";
import { NONE, parseNodeId, type NodeId, type ProgressStatus } from "@kv/raft";
import { ManualClock } from "../../test/support/server.ts";
import { Wait } from "../propose/wait.ts";
import { prepareShutdown, type LeaderTransferDeps } from "./leader-transfer.ts";

const [A, B, C] = ["a", "b", "c"].map(parseNodeId) as [NodeId, NodeId, NodeId];
const ELECTION_MS = 1_000;
const REQUEST_TIMEOUT_MS = 7_000;

/**
 * Sets up leader `a` with followers `b` and `c`. `c` has the longer log. Only `follow` changes the leader.
 */
function leaderOfThree(): {
  deps: LeaderTransferDeps;
  clock: ManualClock;
  connected: Set<NodeId>;
  foreign: Set<NodeId>;
  transferees: NodeId[];
  waiting: LeaderTransferDeps["proposals"]["waiting"];
  follow: (leader: NodeId) => void;
} {
  const clock = new ManualClock();
  const connected = new Set([B, C]);
  const foreign = new Set<NodeId>();
  const transferees: NodeId[] = [];
  const waiting: LeaderTransferDeps["proposals"]["waiting"] = new Wait();
  let leader = A;
  const progress = { [A]: { match: 9 }, [B]: { match: 7 }, [C]: { match: 8 } } as Record<
    NodeId,
    ProgressStatus
  >;
  const config = { voters: [A, B, C] };
  const node = {
    id: A,
    appliedConfState: config,
    status: () => ({ progress: leader === A ? progress : null, config }),
    transferLeader: (to: NodeId) => {
      transferees.push(to);
      return Promise.reject(new Error("ignored by the caller"));
    },
  } as unknown as LeaderTransferDeps["node"];
  const deps: LeaderTransferDeps = {
    node,
    transport: {
      activeSince: (id) => (connected.has(id) ? 0 : null),
      dialect: (id) => (foreign.has(id) ? "etcd2" : "kv"),
    },
    leadership: {
      get isOwn() {
        return leader === A;
      },
    },
    proposals: { waiting },
    clock,
    electionMs: ELECTION_MS,
    requestTimeoutMs: REQUEST_TIMEOUT_MS,
  };
  return {
    deps,
    clock,
    connected,
    foreign,
    transferees,
    waiting,
    follow: (next) => {
      leader = next;
    },
  };
}

const yieldLoop = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test("transfers to the most up-to-date follower, and to the next one on failure", async () => {
  const { deps, clock, transferees, follow } = leaderOfThree();
  const left = prepareShutdown(deps);
  expect(transferees).toEqual([C]);

  clock.advance(ELECTION_MS / 2);
  await yieldLoop();
  expect(transferees).toEqual([C, B]);
  follow(B);
  clock.advance(5);

  await left;
  expect(transferees).toEqual([C, B]);
});

test("does not wait for disconnected peers if the whole cluster stops", async () => {
  const { deps, clock, connected, transferees, waiting } = leaderOfThree();
  void waiting.register(1, {} as never, 0);
  const left = prepareShutdown(deps);
  expect(transferees).toEqual([C]);

  connected.clear();
  clock.advance(5);

  await left;
  expect(transferees).toEqual([C]);
  expect(waiting.size).toBe(1);
});

test("returns immediately if there is no transferee and no pending request", async () => {
  const { deps, connected, waiting, transferees } = leaderOfThree();
  connected.delete(B);
  connected.delete(C);
  await prepareShutdown(deps);

  expect([transferees, waiting.size]).toEqual([[], 0]);
});

test("a follower waits for its pending requests", async () => {
  const { deps, clock, waiting, follow } = leaderOfThree();
  follow(B);
  void waiting.register(1, {} as never, 0);
  void waiting.register(2, {} as never, 0);
  let hasLeft = false;
  const left = prepareShutdown(deps).then(() => (hasLeft = true));

  waiting.take(1);
  clock.advance(REQUEST_TIMEOUT_MS - 5);
  await yieldLoop();
  expect(hasLeft).toBe(false);
  waiting.take(2);

  await left;
});

test("does not transfer leadership to an etcd member", async () => {
  const { deps, clock, foreign, transferees, follow } = leaderOfThree();
  foreign.add(C);
  const left = prepareShutdown(deps);

  expect(transferees).toEqual([B]);
  follow(NONE);
  clock.advance(5);
  await left;
});
