// Reads with a finite lease: when the leader may skip the quorum, and how voters keep that safe. The tests
// advance time with `elapse` and force elections, so only the lease can prevent them.

import { describe, expect, test } from "vitest";
import { MessageType, type Message } from "./message.ts";
import { bytes, id, message, TestNode, type NodeSetup } from "../test/support/cluster.ts";
import { encodePosition } from "./read-only.ts";
import { Role } from "./types.ts";

const { AppResp, Heartbeat, HeartbeatResp, PreVote, PreVoteResp, TimeoutNow, Vote, VoteResp } = MessageType;
const ELECTION_TICKS = 10;
const LEASE_TICKS = 5;
const CAMPAIGN_TRANSFER = bytes("CampaignTransfer");

/** Returns a node whose startup promise has expired. */
function node(setup: NodeSetup = {}): TestNode {
  const one = new TestNode({ readOnly: "lease", checkQuorum: true, ...setup });
  one.raw.elapse(ELECTION_TICKS);
  return one;
}

/** Returns the leader of three nodes after it has committed its no-op but before it has a lease. */
function leader(setup: NodeSetup = {}): TestNode {
  const one = node(setup).lead();
  one.drain();
  for (const from of ["2", "3"]) one.raw.step(message(AppResp, { from, to: "1", term: 1, index: 1 }));
  one.drain();
  return one;
}

/** Triggers a round of heartbeats and returns their context. */
function beat(lead: TestNode): Uint8Array | null {
  lead.raw.tick();
  return lead.drain().find(({ type }) => type === Heartbeat)?.context ?? null;
}

function ackHeartbeat(lead: TestNode, from: string, context: Uint8Array | null): void {
  lead.raw.step(message(HeartbeatResp, { from, to: "1", term: lead.raw.term, context }));
  lead.drain();
}

/** Returns whether a read is confirmed without contacting a peer. */
function isLeaseRead(lead: TestNode): boolean {
  lead.raw.readIndex(bytes("r"));
  const ready = lead.handle();
  lead.drain();
  return ready.readStates.length > 0;
}

/** Returns a follower that has acknowledged a heartbeat from leader 2 in term 1. */
function promised(setup: NodeSetup = {}): TestNode {
  const one = node({ term: 1, ...setup });
  one.raw.step(message(Heartbeat, { from: "2", to: "1", term: 1, context: encodePosition(1) }));
  one.drain();
  return one;
}

function requestVote(one: TestNode, fields: Partial<Message> & { from?: string } = {}): Message[] {
  one.raw.step(message(Vote, { from: "3", to: "1", term: 2, index: 9, logTerm: 1, ...fields }));
  return one.drain();
}

describe("a leader", () => {
  test("has no lease until a quorum acknowledges a heartbeat", () => {
    const lead = leader();

    expect(isLeaseRead(lead)).toBe(false);
    beat(lead);
    expect(isLeaseRead(lead)).toBe(false);
  });

  test("confirms reads immediately for leaseTicks after the heartbeat was sent", () => {
    const lead = leader();
    const context = beat(lead);
    lead.raw.elapse(LEASE_TICKS - 1);
    ackHeartbeat(lead, "2", context);

    expect(isLeaseRead(lead)).toBe(true);
    lead.raw.elapse(1);

    expect(isLeaseRead(lead)).toBe(false);
  });

  test("renews its lease only from the heartbeat round that was acknowledged", () => {
    const lead = leader();
    const first = beat(lead);
    lead.raw.elapse(4);
    const second = beat(lead);
    lead.raw.elapse(2);

    ackHeartbeat(lead, "2", first);
    expect(isLeaseRead(lead)).toBe(false);
    ackHeartbeat(lead, "3", second);

    expect(isLeaseRead(lead)).toBe(true);
  });

  test("needs two of four other voters, and does not count learners", () => {
    const lead = node({ voters: ["1", "2", "3", "4", "5"], learners: ["6"] }).lead();
    lead.drain();
    for (const from of ["2", "3"]) lead.raw.step(message(AppResp, { from, to: "1", term: 1, index: 1 }));
    const context = beat(lead);

    ackHeartbeat(lead, "2", context);
    ackHeartbeat(lead, "6", context);
    expect(isLeaseRead(lead)).toBe(false);
    ackHeartbeat(lead, "5", context);

    expect(isLeaseRead(lead)).toBe(true);
  });

  test("falls back to quorum confirmation without a lease", () => {
    const lead = leader();
    lead.raw.readIndex(bytes("r"));
    const context = lead.drain().find(({ type }) => type === Heartbeat)?.context ?? null;
    lead.raw.step(message(HeartbeatResp, { from: "3", to: "1", term: 1, context }));

    expect(lead.handle().readStates).toMatchObject([{ index: 1, context: bytes("r") }]);
  });

  test("revokes its lease for the rest of the term when it sends TimeoutNow", () => {
    const lead = leader();
    ackHeartbeat(lead, "2", beat(lead));
    expect(isLeaseRead(lead)).toBe(true);

    lead.raw.transferLeader(id("3"));
    expect(lead.drain().map(({ type }) => type)).toContain(TimeoutNow);
    lead.raw.tick(ELECTION_TICKS);
    lead.drain();
    ackHeartbeat(lead, "2", beat(lead));

    expect(isLeaseRead(lead)).toBe(false);
  });

  test("takes no lease in etcd2 mode", () => {
    const lead = leader({ compat: "etcd2" });

    expect(beat(lead)).toBeNull();
  });
});

describe("a voter that has acknowledged a heartbeat", () => {
  test("ignores vote and pre-vote requests for one election timeout", () => {
    const voter = promised();
    voter.raw.elapse(ELECTION_TICKS - 1);
    expect(requestVote(voter)).toEqual([]);
    expect(requestVote(voter, { type: PreVote })).toEqual([]);
    expect(voter.raw.term).toBe(1);

    voter.raw.elapse(1);
    voter.raw.setRandomizedElectionTimeout(2 * ELECTION_TICKS);
    voter.raw.tick(ELECTION_TICKS); // let the ordinary vote lease expire too

    expect(requestVote(voter, { type: PreVote })).toMatchObject([{ type: PreVoteResp, reject: false }]);
  });

  test("keeps its promise in a later term", () => {
    const voter = promised();
    // A delayed response to an old pre-vote request raises the term.
    voter.raw.step(message(PreVoteResp, { from: "3", to: "1", term: 2, reject: true }));
    expect(voter.raw.term).toBe(2);

    expect(requestVote(voter, { term: 2 })).toEqual([]);
  });

  test.each([true, false])("ignores campaign() until its promise expires (preVote: %s)", (preVote) => {
    const voter = promised({ preVote });

    voter.raw.campaign();
    expect([voter.raw.role, voter.raw.lead]).toEqual([Role.Follower, "2"]);
    voter.raw.elapse(ELECTION_TICKS);
    voter.raw.campaign();

    expect(voter.raw.role).toBe(preVote ? Role.PreCandidate : Role.Candidate);
  });

  test("keeps its promise after switching to etcd2 mode, but makes no new one", () => {
    const voter = promised();
    voter.raw.setCompat("etcd2");
    expect(requestVote(voter)).toEqual([]);

    voter.raw.elapse(5);
    voter.raw.step(message(Heartbeat, { from: "2", to: "1", term: 1, context: encodePosition(2) }));
    expect(voter.drain()).toMatchObject([{ type: HeartbeatResp, context: null }]);
    voter.raw.elapse(5);

    expect(requestVote(voter)).toMatchObject([{ type: VoteResp, reject: false }]);
  });

  test("keeps its promise across a restart", () => {
    const voter = promised();
    const again = new TestNode({ readOnly: "lease", checkQuorum: true, restartFrom: voter.storage });
    again.raw.elapse(ELECTION_TICKS - 1);

    expect(requestVote(again)).toEqual([]);
    again.raw.elapse(1);

    expect(requestVote(again)).toMatchObject([{ type: VoteResp, reject: false }]);
  });

  test("takes part in a leadership transfer", () => {
    const voter = promised();

    expect(requestVote(voter, { context: CAMPAIGN_TRANSFER })).toMatchObject([
      { type: VoteResp, reject: false },
    ]);
    const chosen = promised();
    chosen.raw.step(message(TimeoutNow, { from: "2", to: "1", term: 1 }));
    expect(chosen.raw.role).toBe(Role.Candidate);
  });

  test("counts ticks until elapse is first called", () => {
    const voter = new TestNode({ readOnly: "lease", checkQuorum: true, electionTick: 20, term: 1 });
    voter.raw.tick(19);
    expect(requestVote(voter)).toEqual([]);
    voter.raw.elapse(0);
    voter.raw.setRandomizedElectionTimeout(100);
    voter.raw.tick(5);
    expect(requestVote(voter)).toEqual([]);

    voter.raw.elapse(1);

    expect(requestVote(voter)).toMatchObject([{ type: VoteResp, reject: false }]);
  });
});
