import { expect, test } from "vitest";
import { parseNodeId } from "@kv/raft";
import { PreVoteFallback } from "./prevote-fallback.ts";

const ELECTION_MS = 1_000;
const OTHER = parseNodeId("b");

interface State {
  leaderlessMs: number;
  canReceivePreVote: boolean;
  activeSince: number | null;
  isUnknown?: boolean;
}

function world(given: Partial<State> = {}) {
  const state: State = { leaderlessMs: 6 * ELECTION_MS, canReceivePreVote: true, activeSince: 0, ...given };
  const fallback = new PreVoteFallback({
    electionMs: ELECTION_MS,
    leaderlessMs: () => state.leaderlessMs,
    transport: () => ({
      activeSince: () => state.activeSince,
      isUnknownTo: () => state.isUnknown === true,
      canReceivePreVote: () => state.canReceivePreVote,
    }),
  });
  return { state, fallback };
}

test("never applies to a peer that can receive pre-votes", () => {
  const { fallback } = world({ leaderlessMs: 1_000_000 });
  fallback.dialled(OTHER);

  expect(fallback.has(OTHER)).toBe(false);
});

test("applies to a peer without a stream after a long time without a leader", () => {
  const { state, fallback } = world({ canReceivePreVote: false, leaderlessMs: ELECTION_MS });

  expect(fallback.has(OTHER)).toBe(false);

  state.leaderlessMs = 6 * ELECTION_MS;

  expect(fallback.has(OTHER)).toBe(true);
});

test("does not apply to a peer that had streams and is now down", () => {
  const { fallback } = world({ canReceivePreVote: false, activeSince: null });
  fallback.dialled(OTHER);

  expect(fallback.has(OTHER)).toBe(false);
});

test("applies to a peer that had streams and has forgotten this member", () => {
  const { fallback } = world({ canReceivePreVote: false, activeSince: null, isUnknown: true });
  fallback.dialled(OTHER);

  expect(fallback.has(OTHER)).toBe(true);
});

test("applies to a peer that requests votes without PreVote, until the leader changes", () => {
  const { fallback } = world();
  fallback.dialled(OTHER);
  fallback.voteRequested(OTHER);

  expect(fallback.has(OTHER)).toBe(true);

  fallback.leaderChanged();

  expect(fallback.has(OTHER)).toBe(false);
});
