import { expect, test } from "vitest";
import { NONE, parseNodeId, type NodeId } from "@kv/raft";
import { ManualClock } from "../../test/support/server.ts";
import { RateWindow } from "./rate-window.ts";
import { Stats } from "./stats.ts";

const [A, B, C] = ["a", "b", "c"].map(parseNodeId) as [NodeId, NodeId, NodeId];

test("computes rates over the time span of the window", () => {
  const window = new RateWindow();
  for (const ms of [0, 100, 200]) window.add(ms, 50);

  expect(window.rates(300)).toEqual({ packages: 15, bandwidth: 750 });
});

test("only the last 200 messages count", () => {
  const window = new RateWindow();
  for (let i = 0; i < 300; i++) window.add(i < 100 ? i : 100 + (i - 100) * 10, i < 100 ? 1_000_000 : 1);

  const { packages, bandwidth } = window.rates(2_100);

  expect(packages).toBeCloseTo(200 / 1.99);
  expect(bandwidth).toBeCloseTo(200 / 1.99);
});

test("resets the window after one idle second", () => {
  const window = new RateWindow();
  window.add(0, 1);
  window.add(500, 1);

  expect(window.rates(1_501)).toEqual({ packages: 0, bandwidth: 0 });
  window.add(2_000, 1);
  expect(window.rates(2_000)).toEqual({ packages: 0, bandwidth: 0 });
});

test("updates state and leader on append traffic and on winning an election", () => {
  const clock = new ManualClock();
  const stats = new Stats("n", A, clock);
  expect(stats.self()).toMatchObject({ name: "n", id: "a", state: "StateFollower", leader: NONE });

  clock.advance(10);
  stats.receivedAppend(B, 100);
  const following = stats.self();
  expect(following).toMatchObject({ state: "StateFollower", leader: "b", recvAppendRequestCount: 1 });
  expect(following.leaderStartTimeMs - following.startTimeMs).toBe(10);

  clock.advance(10);
  stats.becameLeader();
  stats.sentAppend(B, 100);
  stats.sentAppend(B, 100);
  const leading = stats.self();
  expect(leading).toMatchObject({ state: "StateLeader", leader: "a", sendAppendRequestCount: 2 });
  expect(leading.leaderStartTimeMs - leading.startTimeMs).toBe(20);

  clock.advance(10);
  stats.becameLeader();
  clock.advance(10);
  stats.sentAppend(B, 100);
  const { startTimeMs, leaderStartTimeMs } = leading;
  expect(stats.self()).toMatchObject({ leaderStartTimeMs, electedAtMs: startTimeMs + 30 });
});

test("reports follower latency like etcd, with a minimum of 2^63 before the first success", () => {
  const stats = new Stats("n", A, new ManualClock());
  stats.followerFailed(B, "pipeline");
  expect(stats.followers().get(B)).toEqual({
    latency: { current: 0, average: 0, standardDeviation: 0, minimum: 2 ** 63, maximum: 0 },
    fail: 1,
    success: 0,
    roundTripMs: null,
  });

  for (const ms of [2, 4, 4, 4, 5, 5, 7, 9]) stats.followerSucceeded(B, ms, "msgappv2");

  expect(stats.followers().get(B)).toEqual({
    latency: { current: 9, average: 5, standardDeviation: 2, minimum: 2, maximum: 9 },
    fail: 1,
    success: 8,
    roundTripMs: null,
  });
  stats.removeFollower(B);
  expect(stats.followers().size).toBe(0);
});

test("times appends per peer and sending type", () => {
  const stats = new Stats("a", A, new ManualClock());

  stats.followerSucceeded(B, 1, "msgappv2");
  stats.followerSucceeded(B, 3_000, "msgappv2");
  stats.followerFailed(B, "pipeline");

  const sent = stats.sentAppends();
  expect(sent.map(({ to, sendingType, failedCount }) => [to, sendingType, failedCount])).toStrictEqual([
    [B, "msgappv2", 0],
    [B, "message", 0],
    [B, "pipeline", 1],
  ]);
  expect(sent[0]?.durations.sum).toBeCloseTo(3.001);
  expect(sent[0]?.durations.counts.filter((count) => count > 0)).toStrictEqual([1, 1]);
});

test("records probes and append bytes per peer", () => {
  const stats = new Stats("a", A, new ManualClock());
  expect(stats.peer(B)).toMatchObject({ id: B, clockDifferenceMs: null, sentBytes: 0, receivedBytes: 0 });

  stats.sentAppend(B, 5);
  stats.sentAppend(B, 6);
  stats.receivedAppend(B, 7);
  stats.probed(B, 0.15, 20);
  stats.probed(B, 3_000, -30);

  const peer = stats.peer(B);
  expect(peer).toMatchObject({ clockDifferenceMs: -30, sentBytes: 11, receivedBytes: 7 });
  expect(peer.roundTrips.counts.slice(0, 3)).toStrictEqual([0, 1, 0]);
  expect(peer.roundTrips.sum).toBeCloseTo(3.00015);
  stats.removeFollower(B);
  expect(stats.peer(B)).toMatchObject({ clockDifferenceMs: null, sentBytes: 0 });
});

test("reports clock lag only if all peers are ahead, and clears it when the clock is set", () => {
  let setForwardMs = 0;
  const clock = new ManualClock();
  const unixMs = clock.unixMs.bind(clock);
  clock.unixMs = () => unixMs() + setForwardMs;
  const stats = new Stats("a", A, clock);
  expect(stats.clockBehindMs).toBe(0);

  stats.probed(B, 1, 300_000);
  clock.advance(4_000);
  expect(stats.clockBehindMs).toBe(300_000);
  setForwardMs = 300_000;
  expect(stats.clockBehindMs).toBe(0);

  setForwardMs = 0;
  stats.probed(C, 1, -20); // so it is B's clock that is wrong
  expect(stats.clockBehindMs).toBe(0);
  stats.removeFollower(C);
  expect(stats.clockBehindMs).toBe(300_000);
});

test("does not take a probe's delay for clock lag", () => {
  const stats = new Stats("a", A, new ManualClock());

  stats.probed(B, 3_000, 1_500); // the peer read its clock at the end of the round trip

  expect(stats.clockBehindMs).toBe(0);
});
