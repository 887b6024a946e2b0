import { expect, test } from "vitest";
import { ManualClock } from "../../test/support/server.ts";
import { StartReadiness } from "./readiness.ts";

const never = new AbortController().signal;

function starting(state: {
  hasLeader: boolean;
  hasOwnState: boolean;
  hasOwnMembers?: boolean;
  isSuspended?: boolean;
}) {
  const clock = new ManualClock();
  const readiness = new StartReadiness({
    clock,
    timeoutMs: 7_000,
    leaderlessTimeoutMs: 2_000,
    hasLeader: () => state.hasLeader,
    hasOwnMembers: () => state.hasOwnMembers ?? state.hasOwnState,
    hasOwnState: () => state.hasOwnState,
    isSuspended: () => state.isSuspended === true,
  });
  const outcomes: Record<string, string | null> = {};
  const request = async (name: string, need: "state" | "log", signal = never): Promise<void> => {
    outcomes[name] = await readiness.wait(need, signal);
  };
  const pass = async (ms: number): Promise<void> => {
    clock.advance(ms);
    await new Promise((resolve) => setImmediate(resolve));
  };
  return { readiness, outcomes, request, pass };
}

test("with a leader, all requests wait until the member has caught up", async () => {
  const { readiness, outcomes, request, pass } = starting({ hasLeader: true, hasOwnState: true });
  void request("read", "state");
  void request("write", "log");
  await pass(6_000);
  expect(outcomes).toEqual({});

  readiness.becomeReady();
  await pass(0);

  expect(outcomes).toEqual({ read: null, write: null });
  expect(readiness.isReady).toBe(true);
});

test("without a leader, reads are served from local state and writes wait", async () => {
  const { outcomes, request, pass } = starting({ hasLeader: false, hasOwnState: true });
  void request("read", "state");
  void request("write", "log");
  await pass(1_900);
  expect(outcomes).toEqual({});

  await pass(200);
  await request("later", "state");
  expect(outcomes).toEqual({ read: null, later: null });

  await pass(5_000);
  expect(outcomes["write"]).toBe("etcdserver: this member has started and has found no leader yet");
});

test("a member without local state never serves reads from its empty store", async () => {
  const { outcomes, request, pass } = starting({ hasLeader: false, hasOwnState: false });
  void request("read", "state");

  await pass(6_900);
  expect(outcomes).toEqual({});
  await pass(200);

  expect(outcomes["read"]).toMatch("no leader");
});

test("while an account change is undecided, peers get the member list and clients wait", async () => {
  const state = { hasLeader: false, hasOwnMembers: true, hasOwnState: false };
  const { readiness, outcomes, request, pass } = starting(state);
  void request("read", "state");
  void readiness
    .forPeers()
    .wait("state", never)
    .then((outcome) => (outcomes["peer"] = outcome));
  await pass(1_900);
  expect(outcomes).toEqual({});

  await pass(200);
  expect(outcomes).toEqual({ peer: null });

  state.hasOwnState = true;
  await pass(100);
  expect(outcomes).toEqual({ peer: null, read: null });
});

test("a leader without quorum does not block reads forever", async () => {
  const { outcomes, request, pass } = starting({ hasLeader: true, hasOwnState: true });
  await pass(5_000);
  void request("read", "state");
  void request("write", "log");

  await pass(2_000);
  expect(outcomes).toEqual({ read: null });
  await pass(5_000);

  expect(outcomes["write"]).toMatch("still catching up");
});

test("an aborted request stops waiting", async () => {
  const { readiness, outcomes, request, pass } = starting({ hasLeader: true, hasOwnState: true });
  const client = new AbortController();
  void request("read", "state", client.signal);
  client.abort();
  await request("gone before", "log", client.signal);

  await pass(0);
  readiness.becomeReady();

  expect(outcomes).toEqual({ read: "the client is gone", "gone before": "the client is gone" });
});

test("stop rejects waiting and later requests", async () => {
  const { readiness, outcomes, request, pass } = starting({ hasLeader: true, hasOwnState: true });
  void request("before", "log");

  readiness.stop();
  await request("after", "state");
  await pass(0);

  expect(outcomes).toEqual({
    before: "etcdserver: server stopped",
    after: "etcdserver: server stopped",
  });
});

test("the wait for a leader begins when a suspension ends", async () => {
  const state = { hasLeader: false, hasOwnState: true, isSuspended: true };
  const { readiness, pass } = starting(state);
  await pass(10_000);
  state.isSuspended = false;

  await pass(1_900);
  expect(readiness.mayRead).toBe(false);
  await pass(100);
  expect(readiness.mayRead).toBe(true);
});
