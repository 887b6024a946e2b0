import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseNodeId } from "@kv/raft";
import { Store } from "@kv/store";
import { RELEASE } from "../config/config.ts";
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
  deps: Pick<VersionMonitorDeps, "isLeader" | "fetchServerVersion" | "wantsUpgrade" | "maxFeatureLevel">,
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
    wantsUpgrade: () => false,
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

test.for([
  { level: 0, version: "2.3.0" },
  { level: 1, version: "100.1.0" },
  { level: 2, version: "100.2.0" },
  { level: 3, version: "100.3.0" },
])(
  "at level $level, the peers block an upgrade only if it would leave level 0",
  async ({ level, version }) => {
    // Each peer's highest feature level, or null if it is not connected.
    const peerLevels = fc.array(fc.constantFrom(null, 0, 1, 2, 3), { maxLength: 4 });
    await fc.assert(
      fc.property(peerLevels, fc.boolean(), async (peers, isLeader) => {
        const { monitor, values } = monitorOf(peers, version, {
          isLeader: () => isLeader,
          fetchServerVersion: () => Promise.resolve(null),
          wantsUpgrade: () => true,
          maxFeatureLevel: (id) => peers[Number(id) - 2] ?? null,
        });
        const isBlocked = level === 0 && peers.some((supported) => supported !== 3);

        const error = await monitor.raiseFeatureLevel(0).catch((reason: unknown) => reason);

        expect(values).toEqual(isBlocked || level === 3 ? [] : ["/0/version 100.3.0"]);
        if (isBlocked) expect(error).toMatchObject({ errorCode: 600 });
        expect(monitor.mayRaiseFeatureLevel).toBe(level === 0 && !isBlocked);
        expect(monitor.isBetweenLevels).toBe(level === 1 || level === 2);
      }),
    );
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
