import { NONE, parseNodeId, type NodeId } from "@kv/raft";
import { expect, test } from "vitest";
import type { Member } from "../api/server-api.ts";
import { rememberingLogger } from "../../test/support/server.ts";
import { DurationHistogram, type ServerMetrics } from "../stats/metrics.ts";
import { HealthMonitor, type HealthMonitorDeps } from "./health-monitor.ts";

const member = (id: string, name: string): Member => ({
  id: parseNodeId(id),
  name,
  peerUrls: [`http://${name}:2380`],
  clientUrls: [`http://${name}:2379`],
});

/** Monitors member `a`, which leads a healthy cluster of three until the test changes `state`. */
function monitored(deps: Partial<HealthMonitorDeps> = {}, initialCluster = "a=http://a:2380") {
  const state = {
    nowMs: 0,
    leader: parseNodeId("1"),
    members: [member("1", "a"), member("2", "b"), member("3", "")],
    learners: [] as NodeId[],
    diskWaitMs: 0,
    walFsync: new DurationHistogram([0.256, 0.512, 1.024]),
    proposal: new DurationHistogram([0.256, 0.512, 1.024]),
  };
  const server = {
    id: parseNodeId("1"),
    get leader() {
      return state.leader;
    },
    members: () => state.members,
    learners: () => state.learners,
    metrics: () => state as unknown as ServerMetrics,
    peek: () => null,
    featureLevel: 0,
    readiness: { isReady: true },
  };
  const config = {
    name: "a",
    initialCluster,
    initialAdvertisePeerUrls: ["http://a:2380"],
    advertiseClientUrls: ["http://a:2379"],
    forceNewCluster: false,
  };
  const lines: string[] = [];
  const clock = { now: () => state.nowMs, unixMs: () => state.nowMs };
  const monitor = new HealthMonitor({ server, config }, { logger: rememberingLogger(lines), clock, ...deps });
  /** Takes the new lines: the fields of a line with a code, and otherwise its text. */
  const take = () => lines.splice(0).map((line) => /\[(code=.*)\]$/.exec(line)?.[1] ?? line.slice(2));
  const pass = (seconds: number): readonly string[] => {
    for (let n = 0; n < seconds; n++) {
      state.nowMs += 1_000;
      monitor.run("poll");
    }
    return take();
  };
  const ready = (): readonly string[] => {
    monitor.run("ready");
    return take();
  };
  return { state, pass, ready };
}

test("logs the leader by name, and nothing else while the cluster is healthy", () => {
  const { state, pass, ready } = monitored();

  expect(ready()).toStrictEqual([]);
  expect(pass(10)).toStrictEqual(["a (1) leads the cluster"]);
  state.leader = parseNodeId("3");
  expect(pass(10)).toStrictEqual(["3 leads the cluster"]);
});

test("reports a learner, and leaves it out of the quorum", () => {
  const { state, pass } = monitored();
  pass(10);
  state.learners = [parseNodeId("2")];
  state.leader = NONE;

  expect(pass(10)).toStrictEqual([
    "code=learner-present learners=b (2)",
    expect.stringMatching(/^code=no-leader .* quorum=2 voters=a \(1\), 3$/),
  ]);
});

test("reports a missing leader once a minute, and the end of the outage", () => {
  const { state, pass } = monitored();
  pass(10);
  state.leader = NONE;

  expect(pass(5)).toStrictEqual([]);
  expect(pass(10)).toStrictEqual([
    "code=no-leader since=1970-01-01T00:00:11.000Z durationMs=5000 quorum=2 voters=a (1), b (2), 3",
  ]);
  expect(pass(120)).toHaveLength(2);
  state.leader = parseNodeId("1");
  expect(pass(5)).toStrictEqual(["a (1) leads the cluster, after 135 s without a leader"]);
});

test.each([
  [
    "is not in its member list",
    [member("2", "b"), member("3", "c")],
    [/^code=not-a-member .* members=b \(2\), c \(3\)$/],
  ],
  ["has no member list", [], [/^code=membership-unknown /]],
  [
    "has another member's data",
    [member("1", "b"), member("2", "a")],
    [/^code=duplicate-member /, /^code=no-leader /, /^code=member-name-mismatch stored=b configured=a$/],
  ],
])("explains the missing leader if the member %s", (_, members, expected) => {
  const { state, pass } = monitored();
  state.members = members;
  state.leader = NONE;

  expect(pass(30)).toStrictEqual(expected.map((pattern) => expect.stringMatching(pattern)));
});

test("counts slow fsyncs and proposals, including those while it is rate-limited", () => {
  const { state, pass } = monitored();
  pass(1);
  state.walFsync.counts[1] = 5;
  state.proposal.counts[2] = 5;
  expect(pass(10)).toStrictEqual([]);

  state.walFsync.counts[2] = 3;
  state.proposal.counts[3] = 4;
  expect(pass(1)).toStrictEqual([
    "code=slow-fsync count=3 thresholdMs=500",
    "code=slow-proposals count=4 thresholdMs=1000",
  ]);
  state.walFsync.counts[3] = 1;
  expect(pass(59)).toStrictEqual([]);
  expect(pass(120)).toStrictEqual(["code=slow-fsync count=1 thresholdMs=500"]);
});

test("reports a hung disk while the fsync is still pending", () => {
  const { state, pass } = monitored();
  pass(1);
  state.diskWaitMs = 4_999;
  expect(pass(10)).toStrictEqual([]);

  state.diskWaitMs = 61_000;
  expect(pass(10)).toStrictEqual(["code=disk-stalled durationMs=61000"]);
});

test("detects a second process with the same ID by the attributes that it publishes", () => {
  const { state, pass } = monitored();
  pass(1);
  state.members = [member("1", "d2"), member("2", "b")];

  expect(pass(50)).toStrictEqual(["code=duplicate-member member=1 name=d2 clientUrls=http://d2:2379"]);
});

test.each([
  ["has peers", 3, "a=http://a:2380,b=http://b:2380"],
  ["is configured as a single member", 1, "a=http://a:2380"],
  ["was renamed", 1, "previous=http://a:2380"],
  ["has an invalid initial cluster", 1, "b=nowhere"],
])("does not warn about the initial cluster if the member %s", (_, memberCount, initialCluster) => {
  const { state, ready } = monitored({}, initialCluster);
  state.members.length = memberCount;

  expect(ready()).toStrictEqual([]);
});

const MOVED = { ...member("1", "a"), peerUrls: ["http://old:1"] };
const REPLACEMENT = {
  code: "peer-url-mismatch",
  severity: "warn",
  message: "",
  phase: "ready",
  test: () => ({}),
} as const;

test.each([
  [
    "is reported",
    {},
    2,
    ["code=peer-url-mismatch member=1 registered=http://old:1 configured=http://a:2380"],
  ],
  ["is harmless for a single member", {}, 1, []],
  ["is left to a check with the same code", { checks: [REPLACEMENT] }, 2, ["code=peer-url-mismatch"]],
])("a changed peer URL %s", (_, deps, memberCount, expected) => {
  const { state, ready } = monitored(deps);
  state.members = [MOVED, member("2", "b")].slice(0, memberCount);

  expect(ready()).toStrictEqual(expected);
});

test("a check that throws is logged once a minute, and the other checks still run", () => {
  const broken = {
    code: "broken",
    severity: "warn",
    message: "",
    test() {
      throw new Error("no netlink");
    },
  } as const;
  const { pass } = monitored({ checks: [broken, { ...broken, code: "working", test: () => ({}) }] });

  expect(pass(3).slice(1)).toStrictEqual([
    "code=diagnostic-failed check=broken reason=no netlink",
    "code=working",
  ]);
});
