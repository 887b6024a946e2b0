// The decision table for start-up: whether this member may start, given what its peers report. A peer that
// does not respond proves nothing, because that is normal while a cluster starts.

import type { Logger } from "@kv/http";
import type { NodeId } from "@kv/raft";
import { featureLevelOf } from "../config/feature-level.ts";
import { isLowerRelease, NEWER_KVD_REQUIRED, requiresNewerKvd } from "../cluster/versions.ts";
import { RELEASE, type Release } from "../config/config.ts";
import { StartError, type ErrorFields, type StartErrorCode } from "../errors/fatal-errors.ts";
import type { Member } from "../api/server-api.ts";
import type { PeerProbe } from "../cluster/probe-peers.ts";

/**
 * `new` and `join` start without a WAL, and `restored` is the first start after a restore. `force` is before
 * --force-new-cluster rewrites the WAL, and `forced` after. `contact` is a later query by a joined or restored member.
 */
export type StartMode = "new" | "join" | "restored" | "contact" | "force" | "forced";

/** What the starting member knows about itself. */
export interface LocalMembership {
  readonly id: NodeId;
  readonly clusterId: NodeId;
  readonly members: readonly Member[];
  readonly release?: Release;
  /** The previous start also had --force-new-cluster, and other members have run since. */
  readonly isFlagRepeated?: boolean;
}

/**
 * `warn` starts as requested, `wait` delays the start, `ignore-flag` restarts normally, and an error code rejects
 * the start.
 */
export interface StartDecision {
  readonly action: "warn" | "wait" | "ignore-flag" | StartErrorCode;
  readonly message: string;
  readonly fields: ErrorFields;
}

interface Rule extends Omit<StartDecision, "fields"> {
  readonly modes: readonly StartMode[];
  readonly code: string;
  readonly when: (probe: PeerProbe, local: LocalMembership, probes: readonly PeerProbe[]) => boolean;
}

/** The first rule that matches any probe decides. */
const RULES: readonly Rule[] = [
  {
    // Without its WAL the member has forgotten its votes and acknowledgements, and no leader would notice.
    modes: ["new", "join", "restored", "contact"],
    code: "already-bootstrapped",
    action: "E_BOOTSTRAPPED",
    message: "member {id} has already been bootstrapped",
    when: (probe, { id }) => membersOf(probe).some((member) => member.id === id && hasStarted(member)),
  },
  {
    modes: ["new"],
    code: "must-join-existing",
    action: "E_BOOTSTRAPPED",
    message: "this member was added to a running cluster: use --initial-cluster-state existing",
    when: (probe, local) => isRunning(probe) && !lists(probe, local.id) && hasVacancy(probe, local),
  },
  {
    modes: ["new"],
    code: "removed-from-cluster",
    action: "E_BOOTSTRAPPED",
    message: "this member was removed from the running cluster and must be added again",
    when: (probe, { id, clusterId }) =>
      isRunning(probe) && !lists(probe, id) && probe.cluster?.clusterId === clusterId,
  },
  {
    // The member waits instead of failing, because the operator may be replacing that cluster and about to stop the
    // peer. Otherwise that cluster was restored or has grown, and the operator must correct the --initial-cluster
    // flags.
    modes: ["new"],
    code: "other-cluster-running",
    action: "wait",
    message: "waiting to bootstrap: a listed peer belongs to another running cluster",
    when: (probe, { clusterId }) => isRunning(probe) && probe.cluster?.clusterId !== clusterId,
  },
  {
    modes: ["join"],
    ...NEWER_KVD_REQUIRED,
    action: "E_VERSION",
    when: ({ versions }) => requiresNewerKvd(versions?.cluster ?? null),
  },
  {
    // All reported cluster versions must be supported. If there is none yet, the cluster may need this member's
    // vote to set it, so one peer with a supported server version is enough.
    modes: ["join"],
    code: "incompatible-cluster-version",
    action: "E_JOIN",
    message: "incomptible with current running cluster", // etcd's spelling, which scripts match
    when({ versions }, { release = RELEASE }, probes) {
      if (versions?.cluster) return !supports(release, versions.cluster);
      const reported = probes.flatMap((probe) => probe.versions ?? []);
      const hasClusterVersion = reported.some(({ cluster }) => cluster !== null);
      return !hasClusterVersion && !reported.some(({ server }) => supports(release, server));
    },
  },
  {
    // A flag that the operator has forgotten to remove must not drop the members that were added since. But if a member
    // with this ID responds, this data directory is a copy of that member's, and must not restart into the same
    // cluster.
    modes: ["force"],
    code: "force-new-cluster-ignored",
    action: "ignore-flag",
    message: "ignoring --force-new-cluster: the previous start had it too, and the cluster has grown since",
    when: (_, { id, isFlagRepeated }, probes) => isFlagRepeated === true && !isRunningElsewhere(id, probes),
  },
  {
    modes: ["force"],
    code: "old-cluster-has-leader",
    action: "E_BOOTSTRAPPED",
    message: "--force-new-cluster would destroy a running cluster that has a leader",
    when: (probe, { id }) => probe.peer.id !== id && hasLeader(probe),
  },
  {
    // A member is missing from its own membership in two cases. If it was joining and has not received the entry that
    // adds it, the peer lists it, and the start is rejected. If it was restored from a backup, it has a new ID. Only
    // another restore of that backup lists this ID, and that one does not list the old member at whose URL it responds.
    modes: ["force"],
    code: "old-cluster-expects-member",
    action: "E_BOOTSTRAPPED",
    message: "--force-new-cluster would destroy a running cluster that this member was added to",
    when(probe, local) {
      const isExpectedByOldCluster = lists(probe, local.id) && lists(probe, probe.peer.id);
      return ownEntry(local) === undefined && isExpectedByOldCluster;
    },
  },
  {
    modes: ["force"],
    code: "old-cluster-has-quorum",
    action: "E_BOOTSTRAPPED",
    message: "--force-new-cluster would destroy a running cluster that has quorum with this member",
    when: ({ peer }, local, probes) => {
      const live = livePeers(local.id, probes);
      return ownEntry(local) !== undefined && live.has(peer.id) && live.size + 1 > local.members.length / 2;
    },
  },
  {
    modes: ["forced"],
    code: "backup-restored-twice",
    action: "warn",
    message: "split brain: the same backup runs as a separate cluster on another machine",
    when: ({ status }, { id }) => status?.id === id,
  },
  {
    modes: ["forced"],
    code: "old-cluster-still-running",
    action: "warn",
    message: "split brain: the old cluster still runs alongside the forced one",
    when: hasLeader,
  },
];

/** Returns the decision of the first matching rule, or null to proceed. Pure. */
export function decideStart(
  mode: StartMode,
  local: LocalMembership,
  probes: readonly PeerProbe[],
): StartDecision | null {
  for (const { modes, code, action, message, when } of RULES) {
    const match = modes.includes(mode) ? probes.find((probe) => when(probe, local, probes)) : undefined;
    if (match === undefined) continue;
    const version = match.versions?.cluster ? { clusterVersion: match.versions.cluster } : {};
    const fields = { code, member: local.id, peerUrls: match.peer.peerUrls.join(","), ...version };
    return { action, message: message.replace("{id}", local.id), fields };
  }
  return null;
}

/** Logs a decision that lets the start continue, and throws a {@link StartError} for a rejection. */
export function enforce(decision: StartDecision | null, logger: Logger): void {
  if (decision === null) return;
  const { action, message, fields } = decision;
  if (action !== "warn" && action !== "wait" && action !== "ignore-flag")
    throw new StartError(action, message, { fields });
  logger.error(message, fields);
}

/**
 * The IDs of the other members that are running. etcd and older releases report no status, so they count if they list
 * this member. They do not count if another process responds at this member's old URL: this data directory is then a
 * copy, and the old cluster loses no member if the copy forms its own.
 */
export function livePeers(id: NodeId, probes: readonly PeerProbe[]): ReadonlySet<NodeId | undefined> {
  const isCopy = probes.some((probe) => probe.peer.id === id && lists(probe, id));
  const countsWithoutStatus = (probe: PeerProbe): boolean => !isCopy && lists(probe, id);
  const live = probes.filter((probe) => isExpectedMember(probe) || countsWithoutStatus(probe));
  return new Set(live.map(({ peer }) => peer.id).filter((peerId) => peerId !== id));
}

/** A member publishes its client URLs as soon as it runs. */
export const hasStarted = ({ clientUrls }: Member): boolean => clientUrls.length > 0;

const ownEntry = ({ id, members }: LocalMembership) => members.find((member) => member.id === id);
const membersOf = ({ cluster }: PeerProbe) => cluster?.members ?? [];
const lists = (probe: PeerProbe, id?: NodeId) => membersOf(probe).some((member) => member.id === id);
const isRunning = (probe: PeerProbe) => membersOf(probe).some(hasStarted);

/** If a member was added with a wrong URL, the process there may belong to another cluster. */
const isExpectedMember = ({ peer, status }: PeerProbe) => peer.id !== undefined && status?.id === peer.id;

function supports(release: Release, version: string): boolean {
  if (isLowerRelease(version, release.minCluster)) return false;
  return featureLevelOf(version) > 0 || !isLowerRelease(release.version, version);
}

function isRunningElsewhere(id: NodeId, probes: readonly PeerProbe[]): boolean {
  return probes.some((probe) => probe.peer.id === id && isExpectedMember(probe));
}

function hasLeader(probe: PeerProbe): boolean {
  return isExpectedMember(probe) && probe.status?.leader !== null;
}

/** Whether the peer's cluster waits for a member to start at one of this member's URLs. */
function hasVacancy(probe: PeerProbe, local: LocalMembership): boolean {
  const vacant = membersOf(probe).flatMap((member) => (hasStarted(member) ? [] : member.peerUrls));
  return vacant.some((url) => ownEntry(local)?.peerUrls.includes(url));
}
