import type { NodeId } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  checkFaultsAfterRemove,
  checkFaultsBeforeAdd,
  checkQuorumAfterAdd,
  checkQuorumAfterRemove,
  describeFault,
  describeMember,
} from "./reconfig-check.ts";
import type { Member } from "../api/server-api.ts";
import { QUORUM_FAULTS } from "../api/status-api.ts";

/**
 * One letter per member, with IDs from 1: `s` is started, `l` a running learner, `-` added but never started.
 */
function members(states: string): readonly Member[] {
  return states.split("").map((state, i) => ({
    id: parseNodeId((i + 1).toString(16)),
    name: state === "-" ? "" : `m${i}`,
    peerUrls: [],
    clientUrls: [],
  }));
}

function learners(states: string): readonly NodeId[] {
  return members(states).flatMap(({ id }, i) => (states[i] === "l" ? [id] : []));
}

const REJECTED = expect.objectContaining({ code: "E_NOT_ENOUGH_STARTED" });

test.each([
  ["s", null],
  ["ss", null],
  ["sss", null],
  ["-", REJECTED],
  ["s-", REJECTED],
  ["ss-", REJECTED],
  ["sss-", null],
  ["ss--", REJECTED],
  ["ssl-", REJECTED],
  ["sl", null],
])("adding a member to %s", (states, rejection) => {
  expect(outcomeOf(() => checkQuorumAfterAdd(members(states), learners(states)))).toEqual(rejection);
});

test.each([
  ["sss", "1", null],
  ["ss-", "3", null],
  ["ss-", "1", REJECTED],
  ["s-", "2", null],
  ["s-", "1", REJECTED],
  ["s", "1", REJECTED],
  ["sss--", "1", REJECTED],
  ["sss--", "4", null],
  ["ssl-", "1", REJECTED],
  ["ssl-", "3", null],
])("removing a member from %s: ID %s", (states, id, rejection) => {
  expect(outcomeOf(() => checkQuorumAfterRemove(members(states), learners(states), parseNodeId(id)))).toEqual(
    rejection,
  );
});

test("a change passes exactly if enough voters have no fault of any kind, and its error names every fault", async () => {
  const states = fc.array(fc.constantFrom(null, null, null, ...QUORUM_FAULTS), {
    minLength: 1,
    maxLength: 7,
  });
  const property = fc.property(states, (faultList) => {
    const voters = members("s".repeat(faultList.length));
    const faults = new Map(
      voters.flatMap(({ id }, at) => (faultList[at] ? [[id, faultList[at]] as const] : [])),
    );
    const quorum = Math.floor(voters.length / 2) + 1;
    const reasons = voters
      .filter(({ id }) => faults.has(id))
      .map((voter) => `${describeMember(voter)} ${describeFault(faults.get(voter.id)!)}`);
    const rejection = { kind: "unhealthy", message: expect.stringContaining(reasons.join(", ")) };
    const expected = voters.length - faults.size >= quorum ? null : expect.objectContaining(rejection);

    expect(outcomeOf(() => checkFaultsAfterRemove(voters, faults))).toEqual(expected);
    expect(outcomeOf(() => checkFaultsBeforeAdd(voters, quorum, faults))).toEqual(expected);
  });
  await fc.assert(property, { numRuns: 500 });
});

function outcomeOf(check: () => void): unknown {
  try {
    check();
    return null;
  } catch (error) {
    return error;
  }
}
