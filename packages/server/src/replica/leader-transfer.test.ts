import { expect, test } from "vitest";
import { MessageType, NONE, parseNodeId, type Message, type NodeId, type ProgressStatus } from "@kv/raft";
import { ManualClock } from "../server.test.support.ts";
import { Wait } from "../requests/wait.ts";
import { leadNoLonger, leave, shouldAnotherLead, type LeavingDeps } from "./leaving.ts";

const [A, B, C] = ["a", "b", "c"].map(parseNodeId) as [NodeId, NodeId, NodeId];
const ELECTION_MS = 1_000;
const REQUEST_TIMEOUT_MS = 7_000;

/** Member `a` leads `b` and `c`, which has the longer log. Nobody takes over unless the test says so. */
function leaderOfThree(): {
  deps: LeavingDeps;
  clock: ManualClock;
  connected: Set<NodeId>;
  foreign: Set<NodeId>;
  asked: NodeId[];
  ordered: Message[];
  waiting: LeavingDeps["proposals"]["waiting"];
  log: { commit: number; readonly unstableOffset: number };
  follow: (leader: NodeId) => void;
} {
  const clock = new ManualClock();
  const connected = new Set([B, C]);
  const foreign = new Set<NodeId>();
  const asked: NodeId[] = [];
  const ordered: Message[] = [];
  const waiting: LeavingDeps["proposals"]["waiting"] = new Wait();
  let leader = A;
  const progress = { [A]: { match: 9 }, [B]: { match: 7 }, [C]: { match: 8 } } as Record<
    NodeId,
    ProgressStatus
  >;
  const config = { voters: [A, B, C] };
  // The others have written an entry that this member has not.
  const log = { commit: 7, unstableOffset: 7 };
  const node = {
    id: A,
    term: 3,
    appliedConfState: config,
    status: () => ({ progress: leader === A ? progress : null, config, ...log }),
    transferLeader: (to: NodeId) => {
      asked.push(to);
      return Promise.reject(new Error("nobody looks at this"));
    },
  } as unknown as LeavingDeps["node"];
  const deps: LeavingDeps = {
    node,
    transport: {
      activeSince: (id) => (connected.has(id) ? 0 : null),
      dialect: (id) => (foreign.has(id) ? "etcd2" : "kv"),
      send: (messages) => ordered.push(...messages),
    },
    leadership: {
      get isOwn() {
        return leader === A;
      },
    },
    proposals: { waiting },
    isModern: () => foreign.size === 0,
    clock,
    electionMs: ELECTION_MS,
    requestTimeoutMs: REQUEST_TIMEOUT_MS,
  };
  return {
    deps,
    clock,
    connected,
    foreign,
    asked,
    ordered,
    waiting,
    log,
    follow: (next) => {
      leader = next;
    },
  };
}

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test("the member with the longest log is asked to lead, and the next one if it does not", async () => {
  const { deps, clock, asked, follow } = leaderOfThree();
  const left = leave(deps);
  expect(asked).toEqual([C]);

  clock.advance(ELECTION_MS / 2);
  await turn();
  expect(asked).toEqual([C, B]);
  follow(B);
  clock.advance(5);

  await left;
  expect(asked).toEqual([C, B]);
});

test("when all stop at once nobody waits for those who are gone", async () => {
  const { deps, clock, connected, asked, waiting } = leaderOfThree();
  void waiting.register(1, {} as never, 0);
  const left = leave(deps);
  expect(asked).toEqual([C]);

  connected.clear();
  clock.advance(5);

  await left;
  expect(asked).toEqual([C]);
  expect(waiting.size).toBe(1);
});

test("a leader without a successor waits for its answers only", async () => {
  const { deps, connected, waiting, asked } = leaderOfThree();
  connected.delete(B);
  connected.delete(C);
  await leave(deps);

  expect([asked, waiting.size]).toEqual([[], 0]);
});

test("a leader whose disk hangs gives its place away only to others who can do without it", () => {
  const { deps, connected, follow } = leaderOfThree();
  const hangingMs = 10 * ELECTION_MS + 1;

  expect(shouldAnotherLead(deps, hangingMs - 1)).toBe(false);
  expect(shouldAnotherLead(deps, hangingMs)).toBe(true);
  connected.delete(B);
  expect(shouldAnotherLead(deps, hangingMs)).toBe(false);
  connected.add(B);
  follow(B);
  expect(shouldAnotherLead(deps, hangingMs)).toBe(false);
});

test("a leader keeps its place while all disks hang", () => {
  const { deps, log } = leaderOfThree();
  const hangingMs = 10 * ELECTION_MS + 1;

  log.commit = log.unstableOffset - 1;
  expect(shouldAnotherLead(deps, hangingMs)).toBe(false);
  log.commit = log.unstableOffset;
  expect(shouldAnotherLead(deps, hangingMs)).toBe(true);
});

test("a leader whose disk hangs among members of etcd alone has them begin another term", async () => {
  const { deps, foreign, ordered, asked } = leaderOfThree();
  foreign.add(B).add(C);

  expect(shouldAnotherLead(deps, 10 * ELECTION_MS + 1)).toBe(true);
  await leadNoLonger(deps);

  // They must not grant it: it names no entry.
  expect(ordered).toMatchObject([{ type: MessageType.Vote, to: B, from: A, term: 4, index: 0, logTerm: 0 }]);
  // Else those of etcd 3 would not heed it.
  expect(Buffer.from(ordered[0]?.context ?? []).toString()).toBe("CampaignTransfer");
  expect(asked).toEqual([]);
});

test("a follower stays until those who asked it have their answers", async () => {
  const { deps, clock, waiting, follow } = leaderOfThree();
  follow(B);
  void waiting.register(1, {} as never, 0);
  void waiting.register(2, {} as never, 0);
  let hasLeft = false;
  const left = leave(deps).then(() => (hasLeft = true));

  waiting.take(1);
  clock.advance(REQUEST_TIMEOUT_MS - 5);
  await turn();
  expect(hasLeft).toBe(false);
  waiting.take(2);

  await left;
});

test("among members of etcd only one of kv is told to stand for election: the others do not know the order", async () => {
  const { deps, clock, foreign, ordered, asked, follow } = leaderOfThree();
  foreign.add(C);
  const left = leave(deps);

  expect(ordered).toMatchObject([{ type: MessageType.TimeoutNow, to: B, from: A, term: 3 }]);
  expect(asked).toEqual([]);
  follow(NONE);
  clock.advance(5);
  await left;
});
