// Checks how long a removed member queries its peers for a successor.

import { expect, test } from "vitest";
import type { Member } from "../api/server-api.ts";
import type { MemberReport } from "../cluster/peer-reports.ts";
import { systemClock } from "../runtime/clock.ts";
import { pollSuccessor } from "./replaced-data.ts";

const member = (id: string): Member =>
  ({ id, name: "c", peerUrls: ["http://c:2380"] as readonly string[] }) as Member;
const report = (isLeader: boolean, members: readonly Member[]): MemberReport =>
  ({ isLeader, members }) as MemberReport;

test.each([
  ["waits for a peer that is replaying its WAL", false, "2"],
  ["stays out if the leader lists no successor", true, null],
])("a removed member %s", async (_name, isLeader, successor) => {
  const reports = [report(isLeader, []), report(isLeader, [member("2")])];
  const context = { clock: systemClock, isCancelled: () => false };

  expect(await pollSuccessor(context, member("1"), () => Promise.resolve(reports.splice(0, 1)))).toBe(
    successor,
  );
});
