import { setImmediate as nextTurn } from "node:timers/promises";
import { Message, MessageType, parseNodeId, type NodeId } from "@kv/raft";
import { expect, onTestFinished, test } from "vitest";
import { DivergenceGuard, type Comparison } from "./divergence-guard.ts";

const [A, B, C, ...OTHERS] = ["a", "b", "c", "d", "e"].map(parseNodeId) as [
  NodeId,
  NodeId,
  NodeId,
  ...NodeId[],
];
const SAME = { differs: false, isServing: false };
const DIFFERENT = { differs: true, isServing: false };
const UNPROVEN = { ...DIFFERENT, isUnproven: true };
const SERVING = { differs: true, isServing: true };

/** The guard of the member A. Its peers, from B on, respond with `responses`. */
function guardOf(
  responses: (Comparison | null | Promise<Comparison>)[],
  isServing = false,
  learners: NodeId[] = [],
) {
  const peers = [B, C, ...OTHERS].slice(0, responses.length);
  const seen = { received: [] as number[], rounds: 0, isStopped: false };
  onTestFinished(() => void (seen.isStopped = true));
  const deliver = ({ index }: Message) => void seen.received.push(index);
  const guard = new DivergenceGuard({
    id: A,
    learners: () => learners,
    peers: () => peers,
    compare: async (peer) => responses[peers.indexOf(peer)] ?? null,
    isServing: () => isServing,
    isStopped: () => seen.isStopped,
    sleep: () => nextTurn().then(() => void seen.rounds++),
    deliver,
    onDifference: (_, isStale) => void (seen.isStopped ||= isStale),
    onError: (error) => expect.unreachable(String(error)),
  });
  const send = (index: number, type: keyof typeof MessageType = "App") => {
    const message = Object.assign(new Message(MessageType[type], A, B, 3), { index });
    if (!guard.holds(message)) deliver(message);
    guard.checkInvariants();
  };
  return { guard, seen, send };
}

test.each([
  [[DIFFERENT, DIFFERENT], false, "stops"],
  [[DIFFERENT, DIFFERENT], true, "stops"],
  [[UNPROVEN, UNPROVEN], false, "continues"],
  [[DIFFERENT], false, "continues"],
  [[DIFFERENT, null], false, "continues"],
  [[DIFFERENT, DIFFERENT, null, null], false, "continues"],
  [[SERVING, SAME], false, "continues"],
  [[SERVING, null], true, "continues"],
  [[SERVING, null], false, "stops later"],
])("with the peers %j, a member that serves (%s) %s", async (responses, isServing, expected) => {
  const { guard, seen } = guardOf(responses, isServing);
  guard.handshake(B, "different");
  for (let turn = 0; turn < 100; turn++) await nextTurn();
  expect(seen.isStopped ? (seen.rounds > 20 ? "stops later" : "stops") : "continues").toBe(expected);
});

test.each([
  ["etcd", "VoteResp", [1, 2]],
  ["same", "App", [1, 2]],
  ["same", "VoteResp", []],
  ["same", "PreVoteResp", []],
  ["unknown", "Heartbeat", []],
] as const)(
  "after the handshake %s, a %s and its successor pass immediately: %j",
  async (result, type, passed) => {
    for (const response of [SAME, null]) {
      const { guard, seen, send } = guardOf([response, SAME]);
      guard.handshake(B, result);
      send(1, type);
      send(2);
      expect(seen.received).toEqual(passed);
      await nextTurn();
      send(3, type);
      expect(seen.received).toEqual([1, 2, 3]);
    }
  },
);

test.each([
  [[B, C], false],
  [[A, C], true],
])(
  "the learners %j have no vote, so a member that differs from all stops: %s",
  async (learners, isStopped) => {
    const { guard, seen } = guardOf([DIFFERENT, DIFFERENT], false, learners);
    guard.handshake(B, "different");
    await nextTurn();
    expect(seen.isStopped).toBe(isStopped);
  },
);

test("an election does not wait for a peer that has been connected for a while", async () => {
  const { guard, seen, send } = guardOf([SAME, SAME]);
  guard.handshake(B, "unknown");
  await nextTurn();
  send(1, "VoteResp");
  expect(seen.received).toEqual([1]);
});

test("each connection is compared, even in the same term, and a difference lasts until the next one", async () => {
  const responses = [SAME, SAME];
  const { guard, seen, send } = guardOf(responses);
  for (const [index, response] of [SAME, DIFFERENT, SAME].entries()) {
    responses[0] = response;
    guard.handshake(B, "unknown");
    send(index);
    await nextTurn();
    responses[0] = SAME;
    guard.compareWith(B);
    await nextTurn();
    send(index);
  }
  expect(seen.received).toEqual([0, 0, 2, 2]);
});

test("an unproven difference ends by itself", async () => {
  const responses = [UNPROVEN, SAME];
  const { guard, seen, send } = guardOf(responses);
  guard.handshake(B, "unknown");
  send(1);
  await nextTurn();
  responses[0] = SAME;
  await nextTurn().then(nextTurn);
  send(2);
  expect(seen.received).toEqual([2]);
});

test("the response of a previous process does not release the messages of the next", async () => {
  const [first, second] = [Promise.withResolvers<Comparison>(), Promise.withResolvers<Comparison>()];
  const responses = [first.promise, SAME];
  const { guard, seen, send } = guardOf(responses);
  guard.handshake(B, "unknown");
  send(1);
  responses[0] = second.promise;
  guard.handshake(B, "unknown");
  send(2);
  first.resolve(SAME);
  await nextTurn();
  second.resolve(DIFFERENT);
  await nextTurn();
  expect(seen.received).toEqual([]);
});
