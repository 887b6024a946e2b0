// The checks of an addition, against a fake cluster that never connects to a URL.

import { parseNodeId } from "@kv/raft/codec";
import { expect, test } from "vitest";
import { newMember } from "../cluster/member.ts";
import type { Recheck } from "../propose/conf-change-proposer.ts";
import { Reconfigurer, type ReconfigurerDeps } from "./reconfigurer.ts";

const REMOTE = ["http://new.invalid:2380"];

/** Returns a cluster whose only voter is on loopback. `rechecks` has an element for each proposed change. */
function fakeCluster(strictReconfigCheck = true) {
  const voter = { ...newMember(parseNodeId("1"), ["http://127.0.0.1:1"]), name: "voter" };
  const members = [voter];
  const rechecks: (Recheck | undefined)[] = [];
  const change: ReconfigurerDeps["stack"]["membership"]["change"] = async (_type, _id, _context, recheck) =>
    void rechecks.push(recheck);
  const reconfigurer = new Reconfigurer({
    server: { id: voter.id, members: () => members, learners: () => members.slice(1).map(({ id }) => id) },
    config: { strictReconfigCheck },
    clock: { unixMs: () => 0 },
    readiness: { mayRead: true },
    stack: { cluster: { member: () => null }, hasUnappliedConfChange: () => false, membership: { change } },
  } as unknown as ReconfigurerDeps);
  /** A learner without a name has not started. */
  const addLearner = (name: string) => {
    const id = parseNodeId(`${members.length + 1}`);
    members.push({ ...newMember(id, [`http://m${id}.invalid:2380`]), name });
  };
  return { reconfigurer, rechecks, addLearner };
}

test("a pending addition is checked again after each change of the membership", async () => {
  const { reconfigurer, rechecks, addLearner } = fakeCluster();
  await reconfigurer.add(REMOTE, { autoPromote: false }, true);
  const [recheck] = rechecks;
  expect(recheck?.()).toBeNull();

  addLearner("started");
  await expect(recheck?.()).resolves.toBeUndefined();
  addLearner("");
  await expect(recheck?.()).rejects.toThrow("too many learner members");
});

test("without strict checks, an unstarted learner still blocks another learner, but no voter", async () => {
  const { reconfigurer, addLearner } = fakeCluster(false);
  addLearner("");
  await expect(reconfigurer.add(REMOTE, { autoPromote: false }, true)).rejects.toThrow("too many learner");
  await expect(reconfigurer.add(REMOTE, null, true)).resolves.toMatchObject({ peerUrls: REMOTE });
});

test.each([0, 1, 2])("with %i learners, the only voter on loopback rejects a remote voter", async (count) => {
  const { reconfigurer, rechecks, addLearner } = fakeCluster();
  for (let at = 0; at < count; at++) addLearner(`learner${at}`);

  await expect(reconfigurer.add(REMOTE, null, true)).rejects.toThrow("loopback peer URL");
  expect(rechecks).toEqual([]);
});
