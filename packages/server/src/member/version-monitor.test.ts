import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseNodeId } from "@kv/raft";
import { Store } from "@kv/store";
import { RELEASE } from "../config/config.ts";
import { clusterVersionAt } from "../config/feature-level.ts";
import { Cluster } from "../cluster/cluster.ts";
import { IdGenerator } from "../propose/id-generator.ts";
import { newMember } from "../cluster/member.ts";
import { Proposals } from "../propose/proposals.ts";
import { decodeRequest } from "../entries/v2/request-codec.ts";
import { rememberingLogger } from "../../test/support/server.ts";
import { VersionMonitor, type VersionMonitorDeps } from "./version-monitor.ts";
import { clusterVersionOf, isLowerRelease, isVersion } from "../cluster/versions.ts";

const OWN = parseNodeId("1");

/** Returns a monitor whose peers have the IDs from 2 upward, and the list that records its proposals. */
function monitorOf(
  peers: readonly unknown[],
  current: string | null,
  deps: Pick<VersionMonitorDeps, "isLeader" | "fetchServerVersion" | "levelGoal" | "maxFeatureLevel">,
): { monitor: VersionMonitor; values: string[] } {
  const cluster = new Cluster(parseNodeId("c"), new Store({ now: () => 0n }), {
    onVersion: () => {},
    ownVersion: RELEASE.version,
    forgetsNewerVersions: false,
  });
  cluster.learn(
    [OWN, ...peers.map((_, i) => parseNodeId((i + 2).toString(16)))].map((id) => newMember(id, [])),
  );
  if (current !== null) cluster.beforePut("/0/version", current);
  const values: string[] = [];
  const proposals = new Proposals({
    ids: new IdGenerator(OWN, 0),
    timeoutMs: 1,
    now: () => 0,
    submit: (data) => {
      const request = decodeRequest(data);
      values.push(`${request?.path} ${request?.val}`);
      return "stopped"; // this test applies nothing
    },
    term: () => 1,
    defer: (callback) => callback(),
    timeoutCause: () => "",
  });
  const monitor = new VersionMonitor({
    id: OWN,
    release: RELEASE,
    cluster,
    proposals,
    logger: rememberingLogger([]),
    ...deps,
  });
  return { monitor, values };
}

/** The versions that a leader proposes, given its peers' versions and the current cluster version. */
async function proposed(
  peers: readonly (string | null)[],
  current: string | null,
  isLeader = true,
  polled: string[] = [],
): Promise<string[]> {
  const { monitor, values } = monitorOf(peers, current, {
    isLeader: () => isLeader,
    fetchServerVersion: (member) => {
      polled.push(member.id);
      return Promise.resolve(peers[Number(member.id) - 2] ?? null);
    },
    levelGoal: () => 0,
    maxFeatureLevel: (id) => (peers[Number(id) - 2] === null ? null : 1),
  });
  await Promise.all([monitor.check(), monitor.check()]);
  return values;
}

test.each<[string, readonly (string | null)[], string | null, readonly string[]]>([
  ["a single member uses its own release", [], null, ["2.3.0"]],
  ["the lowest release wins", ["2.3.1", "2.2.5"], null, ["2.2.0"]],
  ["a newer peer does not raise it above ours", ["3.4.23"], null, ["2.3.0"]],
  ["it starts at the minimum supported version if a peer is unreachable", ["2.3.8", null], null, ["2.2.0"]],
  ["it is raised when the last old member is upgraded", ["2.3.8"], "2.2.0", ["2.3.0"]],
  ["it is never lowered", ["2.2.0"], "2.3.0", []],
  ["it stays if it is current", ["2.3.0"], "2.3.0", []],
  ["it stays if a peer is unreachable", [null], "2.2.0", []],
])("cluster version: %s", async (_name, peers, current, expected) => {
  expect(await proposed(peers, current)).toEqual(expected.map((version) => `/0/version ${version}`));
});

test("only the leader proposes a cluster version", async () => {
  expect(await proposed([], null, false)).toEqual([]);
});

test.for([0, 1, 2, 3, 4].flatMap((level) => ([3, 4] as const).map((wanted) => ({ level, wanted }))))(
  "from level $level to $wanted, every peer must support the level, except to leave level 1 or 2 for 3",
  async ({ level, wanted }) => {
    // Each peer's highest feature level, or null if it is not connected.
    const peerLevels = fc.array(fc.constantFrom(null, 0, 1, 2, 3, 4), { maxLength: 4 });
    await fc.assert(
      fc.property(peerLevels, fc.boolean(), async (peers, isLeader) => {
        const { monitor, values } = monitorOf(peers, clusterVersionAt(level), {
          isLeader: () => isLeader,
          fetchServerVersion: () => Promise.resolve(null),
          levelGoal: () => wanted,
          maxFeatureLevel: (id) => peers[Number(id) - 2] ?? null,
        });
        const isDue = level < wanted;
        const lagging = peers.findIndex((supported) => (supported ?? 0) < wanted);
        const isBlocked = isDue && lagging >= 0 && (level === 0 || wanted === 4);

        const error = await monitor.raiseFeatureLevel(wanted, 0).catch((reason: unknown) => reason);

        expect(values).toEqual(isDue && !isBlocked ? [`/0/version 100.${wanted}.0`] : []);
        if (isBlocked) {
          const etcdCause = expect.stringContaining(`member ${lagging + 2} `);
          expect(error).toMatchObject({ errorCode: 600, etcdCause });
        }
        expect(monitor.mayRaiseFeatureLevel).toBe(isDue && lagging < 0);
        expect(monitor.isBetweenLevels).toBe(level === 1 || level === 2);
      }),
    );
  },
);

test.for([
  { level: 0, formatLevel: 0, peer: 4, expected: [] },
  { level: 0, formatLevel: 1, peer: 4, expected: ["100.3.0"] },
  { level: 0, formatLevel: 3, peer: 4, expected: ["100.3.0"] },
  { level: 0, formatLevel: 4, peer: 4, expected: ["100.4.0"] },
  { level: 3, formatLevel: 3, peer: 4, expected: [] },
  { level: 3, formatLevel: 4, peer: 4, expected: ["100.4.0"] },
  { level: 3, formatLevel: 4, peer: null, expected: [] },
])(
  "at level $level with a WAL marked for $formatLevel and a peer at $peer, a member resumes with $expected",
  async ({ level, formatLevel, peer, expected }) => {
    const { monitor, values } = monitorOf([peer], clusterVersionAt(level), {
      isLeader: () => false,
      fetchServerVersion: () => Promise.resolve(null),
      levelGoal: () => 0,
      maxFeatureLevel: () => peer,
    });

    await monitor.resumeUpgrade(formatLevel);

    expect(values).toEqual(expected.map((version) => `/0/version ${version}`));
  },
);

test("compares releases numerically and ignores the patch level", () => {
  expect(isLowerRelease("2.9.0", "2.10.0")).toBe(true);
  expect(isLowerRelease("2.3.1", "2.3.8")).toBe(false);
  expect(isLowerRelease("3.0.0", "2.3.8")).toBe(false);
  expect(clusterVersionOf("2.3.8")).toBe("2.3.0");
  expect(isVersion("not_decided")).toBe(false);
});

test.each([
  ["2.3.8", "2.3.0", []],
  ["2.3.8", "2.2.0", ["2"]],
  [null, "2.3.0", ["2"]],
])("with a peer at %s and the cluster at %s, the leader polls %j", async (peer, current, expected) => {
  const polled: string[] = [];

  await proposed([peer], current, true, polled);

  expect(polled).toEqual(expected);
});
