// The built-in diagnostic checks of a member. They read state and metrics that exist anyway, so they add no cost
// to requests. The troubleshooting page explains each code.

import type { NodeId } from "@kv/raft";
import { otherInitialMembers } from "../cluster/urls.ts";
import type { ServerConfig } from "../config/config.ts";
import type { Member, MemberServer } from "../api/server-api.ts";
import type { DurationHistogram, ServerMetrics } from "../stats/metrics.ts";
import type { Check } from "./runner.ts";

const SLOW_FSYNC_MS = 500;
const SLOW_PROPOSAL_MS = 1_000;
/** An fsync that takes this long means that the disk is hung, not slow. */
const DISK_STALL_MS = 5_000;

/** What a member's checks can inspect. */
export interface MemberState {
  readonly server: Pick<MemberServer, "id" | "leader" | "members" | "peek" | "featureLevel"> & {
    readonly readiness: { readonly isReady: boolean };
    /** Returns the IDs of the non-voting members. */
    learners(): readonly NodeId[];
    /** Returns the member's current metrics. */
    metrics(): ServerMetrics;
  };
  readonly config: Pick<
    ServerConfig,
    "name" | "initialCluster" | "initialAdvertisePeerUrls" | "advertiseClientUrls" | "forceNewCluster"
  >;
  /** This member's entry in the stored membership, or null if it has none. */
  readonly self: Member | null;
  /** Set while there has been no leader for longer than an election should take. */
  readonly leaderless: { readonly since: string; readonly durationMs: number } | null;
  /**
   * The longest event-loop delay since the previous poll.
   *
   * @internal
   */
  readonly stallMs?: number;
}

/** Creates the checks for one member. Some of them keep counters. */
export function memberChecks(): readonly Check<MemberState>[] {
  return [
    {
      code: "no-leader",
      severity: "warn",
      message: "no leader; writes fail until a quorum of voters can reach each other",
      test({ server, self, leaderless }) {
        if (leaderless === null || self === null) return null;
        const voters = server.members().filter(({ id }) => !server.learners().includes(id));
        return { ...leaderless, quorum: Math.floor(voters.length / 2) + 1, voters: describe(voters) };
      },
    },
    {
      code: "membership-unknown",
      severity: "warn",
      message: "no leader, and this member has not received the member list yet",
      test: ({ server, leaderless }) => (server.members().length === 0 ? leaderless : null),
    },
    {
      // Typically a backup that was started in place of a member.
      code: "not-a-member",
      severity: "warn",
      message: "no leader, and this member is not in its own stored member list",
      test: ({ server, self, leaderless }) =>
        leaderless !== null && self === null && server.members().length > 0
          ? { ...leaderless, members: describe(server.members()) }
          : null,
    },
    {
      // If the disks of two machines were swapped, peers dial each member at the other one's address.
      code: "member-name-mismatch",
      severity: "warn",
      message: "no leader, and the data directory may belong to another member",
      test: ({ config, self, leaderless }) =>
        leaderless !== null && self !== null && self.name !== "" && self.name !== config.name
          ? { stored: self.name, configured: config.name }
          : null,
    },
    {
      // A second process with this member's ID publishes its own name and client URLs.
      code: "duplicate-member",
      severity: "error",
      message: "another process is running with this member's ID; stop one of them to avoid data loss",
      test({ server, config, self }) {
        if (!server.readiness.isReady || self === null) return null;
        const clientUrls = self.clientUrls.toSorted().join(",");
        const isOwn =
          self.name === config.name && clientUrls === config.advertiseClientUrls.toSorted().join(",");
        return isOwn ? null : { member: self.id, name: self.name, clientUrls };
      },
    },
    {
      // The v2 API lists a learner like any other member and cannot promote it.
      code: "learner-present",
      severity: "warn",
      message: "cluster has etcd 3 learners, which do not vote and add no fault tolerance",
      test({ server }) {
        if (server.featureLevel > 0) return null; // kv manages learners from level 1
        const learners = server.members().filter(({ id }) => server.learners().includes(id));
        return server.readiness.isReady && learners.length > 0 ? { learners: describe(learners) } : null;
      },
    },
    {
      // A member that was first started with incomplete settings is a healthy cluster of one.
      code: "initial-cluster-ignored",
      severity: "warn",
      message: "running as a single-member cluster; the initial cluster applies only to the first start",
      phase: "ready",
      test({ server, config }) {
        if (server.members().length !== 1) return null;
        // An entry with this member's URLs is this member under a previous name.
        const others = otherInitialMembers(config).filter(
          ({ peerUrls }) => !peerUrls.some((url) => config.initialAdvertisePeerUrls.includes(url)),
        );
        return others.length === 0 ? null : { ignored: others.map(({ name }) => name).join(",") };
      },
    },
    {
      // A member that moved can still dial its peers, so the cluster works until a majority has moved.
      code: "peer-url-mismatch",
      severity: "warn",
      message: "peer URLs in the member list differ from the configured ones",
      phase: "ready",
      test({ server, self, config: { initialAdvertisePeerUrls: configured } }) {
        if (self === null || server.members().length < 2) return null;
        if (self.peerUrls.some((url) => configured.includes(url))) return null;
        return { member: self.id, registered: self.peerUrls.join(","), configured: configured.join(",") };
      },
    },
    {
      code: "slow-fsync",
      severity: "warn",
      message: "slow WAL fsyncs; the disk is slow or busy",
      test: countSlow((metrics) => metrics.walFsync, SLOW_FSYNC_MS),
    },
    {
      // An fsync that never returns appears in no histogram.
      code: "disk-stalled",
      severity: "warn",
      message: "WAL write has not completed; this member cannot acknowledge writes",
      test({ server }) {
        const { diskWaitMs } = server.metrics();
        return diskWaitMs < DISK_STALL_MS ? null : { durationMs: Math.round(diskWaitMs) };
      },
    },
    {
      code: "slow-proposals",
      severity: "warn",
      message: "requests were slow to commit and apply; a disk, the network or a member is slow",
      test: countSlow((metrics) => metrics.proposal, SLOW_PROPOSAL_MS),
    },
  ];
}

/** Formats members for the log: `a (1), b (2), 3`. A member that has never started has no name. */
export function describe(members: readonly Pick<Member, "id" | "name">[]): string {
  return members.map(({ id, name }) => (name === "" ? id : `${name} (${id})`)).join(", ");
}

/** Creates a test that reports how many durations exceeded the threshold since its last finding. */
function countSlow(
  histogramOf: (metrics: ServerMetrics) => DurationHistogram,
  thresholdMs: number,
): Check<MemberState>["test"] {
  let reported = 0;
  return ({ server }) => {
    const { bounds, counts } = histogramOf(server.metrics());
    // Bounds are inclusive upper limits, so the slow buckets start after the one that holds the threshold.
    const firstSlow = bounds.findIndex((seconds) => seconds * 1_000 >= thresholdMs) + 1;
    const count = counts.slice(firstSlow).reduce((sum, one) => sum + one, 0) - reported;
    reported += count;
    return count === 0 ? null : { count, thresholdMs };
  };
}
