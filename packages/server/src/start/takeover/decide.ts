// Chooses the etcd member whose data becomes the cluster's state. Every member decides alike from the same reports.
//
// Stopped members differ, and a database lags behind its WAL. kv numbers revisions differently, so it cannot apply
// etcd's writes. One database must therefore have every write that etcd may have acknowledged.

import type { NodeId, SnapshotMeta } from "@kv/raft";
import { V3_LEVEL } from "../../config/feature-level.ts";
import { takeoverError } from "../../datadir/classify.ts";
import type { StartError } from "../../errors/fatal-errors.ts";
import { spliceLogId } from "../../guards/log-id.ts";
import { hashOf } from "../../guards/log-digest.ts";
import { firstConfState, type FirstMember } from "../../datadir/first-snapshot.ts";

/** A member of the etcd cluster. */
export type EtcdPeer = FirstMember;

/** Describes the files of one etcd member. It changes only if etcd runs again, or kvd gets other flags. */
export interface EtcdReport {
  readonly id: NodeId;
  readonly clusterId: NodeId;
  readonly term: number;
  /** The highest raft index that the member knows to be committed. */
  readonly commit: number;
  /** The last entry of each term in its raft log, from `commit` on. */
  readonly termEnds: readonly { readonly index: number; readonly term: number }[];
  /** The highest raft index up to which its converted data lacks no write. */
  readonly completeThrough: number;
  readonly revision: number;
  readonly keyCount: number;
  /** The members at `commit`, sorted by ID. */
  readonly members: readonly EtcdPeer[];
  /** A source that runs 1.5 draws a part of the plan's ID only if all members report this. */
  readonly acceptsDrawnId: true;
  /** The highest feature level that the member's flags allow. */
  readonly level: number;
  /** A hash of the v3 keys at `revision`. */
  readonly keysHash: string;
  /** What --enable-v2 does with the member's v2 keys, users and roles. */
  readonly v2: "none" | "merged" | "omitted" | "undecided";
}

/** What the members agree on. */
export interface TakeoverPlan {
  /** A hash of the reports. The source replaces its first half with random digits, to get the ID of the new raft log. */
  readonly id: string;
  readonly source: EtcdPeer;
  /** The feature level of the new cluster: the lowest that a member reports. */
  readonly level: number;
  /** The position of the first snapshot, which is above all of etcd's indexes and terms. */
  readonly meta: SnapshotMeta;
}

export type TakeoverDecision =
  | { readonly outcome: "wait"; readonly missing: readonly EtcdPeer[] }
  | { readonly outcome: "reject"; readonly error: StartError }
  | { readonly outcome: "convert"; readonly plan: TakeoverPlan };

/** The remedy if the members' own files cannot be used. */
export const RESTORE_HINT =
  "start etcd, save a snapshot from an intact member, and restore it on every member with etcdutl";

/**
 * Decides from at least one report. All must be from the same cluster. `begunId` is the ID of a staged snapshot for which
 * a member has fenced etcd. Such a takeover is finished as it was planned, possibly by an earlier release.
 */
export function decideTakeover(
  reports: readonly EtcdReport[],
  begunId: string | null = null,
): TakeoverDecision {
  const { members, commit } = newestOf(reports);
  const missing = members.filter(({ id }) => !reports.some((report) => report.id === id));
  if (missing.length > 0) return { outcome: "wait", missing };

  const reportsOf = (peers: readonly EtcdPeer[]): EtcdReport[] =>
    peers.flatMap(({ id }) => reports.find((report) => report.id === id) ?? []);
  const [all, voters] = [reportsOf(members), reportsOf(members.filter(({ isLearner }) => !isLearner))];
  const ends = all.flatMap(({ termEnds }) => termEnds);
  // A WAL records the commit index late, so any entry that a majority has may have been acknowledged.
  const last = ends
    .filter(
      ({ index, term }) => voters.filter((one) => termAt(one, index) === term).length > voters.length / 2,
    )
    .reduce((a, b) => (b.index > a.index ? b : a), {
      index: commit,
      term: termAt(newestOf(reports), commit),
    });
  const complete = all.filter(
    (one) => one.completeThrough >= last.index && termAt(one, last.index) === last.term,
  );

  const [first] = complete;
  const source = members.find(({ id }) => id === first?.id);
  if (first === undefined || source === undefined) {
    const reason = "the WALs have a write that may be committed, but is in no database";
    const hint = "start etcd on all members, write any key, and stop them with SIGTERM";
    return { outcome: "reject", error: takeoverError(reason, hint, { raftIndex: last.index }) };
  }
  const differing = findDifference(
    complete,
    ({ revision, keyCount }) => `${keyCount} keys at revision ${revision}`,
    members,
  );
  if (differing !== null) return { outcome: "reject", error: differing };

  const meta = {
    index: Math.max(commit, ...ends.map(({ index }) => index)) + 1,
    term: Math.max(...all.map(({ term }) => term)) + 1,
    confState: firstConfState(members),
  };
  const inputs = all.map((one) => [
    one.id,
    one.term,
    one.commit,
    one.completeThrough,
    one.revision,
    one.keyCount,
  ]);
  // A snapshot that was staged with the v2 data belongs to another plan.
  const omission = first.v2 === "omitted" ? [first.v2] : [];
  const planAt = (level: number): TakeoverPlan => {
    // At level 2, the ID must match a snapshot that kvd 1.3 has staged.
    const choices = level === V3_LEVEL ? omission : [...omission, level];
    const id = hashOf(JSON.stringify([first.clusterId, source.id, meta.index, inputs, ...choices]));
    return { id, source, level, meta };
  };
  const isBegunAtV3Level = isOfPlan(begunId, planAt(V3_LEVEL));
  const plan = planAt(isBegunAtV3Level ? V3_LEVEL : Math.min(...all.map(({ level }) => level)));
  const error = isOfPlan(begunId, plan) ? null : (checkV2(all, members) ?? checkHashes(all, members));
  return error === null ? { outcome: "convert", plan } : { outcome: "reject", error };
}

/** Returns an error unless the flags of the reporting members select the same v2 data. */
export function checkV2(reports: readonly EtcdReport[], members: readonly EtcdPeer[]): StartError | null {
  const having = (choice: EtcdReport["v2"]): string =>
    namesOf(
      reports.filter(({ v2 }) => v2 === choice),
      members,
    );
  const hint =
    "on every member, set --enable-v2=true to take over the v2 data, or --enable-v2=false to omit it";
  const [undecided, omitting, merging] = [having("undecided"), having("omitted"), having("merged")];
  if (undecided !== "")
    return takeoverError("etcd has v2 keys or users, and --enable-v2 is not set", hint, {
      members: undecided,
    });
  if (omitting === "" || merging === "") return null;
  const reason = "some members would take over the v2 data, because of --enable-v2=true";
  return takeoverError(reason, hint, { members: merging });
}

function checkHashes(reports: readonly EtcdReport[], members: readonly EtcdPeer[]): StartError | null {
  const describe = ({ revision, keysHash }: EtcdReport): string =>
    `hash ${keysHash.slice(0, 16)} at revision ${revision}`;
  for (const { revision } of reports) {
    const error = findDifference(
      reports.filter((one) => one.revision === revision),
      describe,
      members,
    );
    if (error !== null) return error;
  }
  return null;
}

/** Returns an error unless all reports have one description. It names the members outside the majority, or else all. */
function findDifference(
  reports: readonly EtcdReport[],
  describe: (report: EtcdReport) => string,
  members: readonly EtcdPeer[],
): StartError | null {
  const odd = reports.filter(
    (one) => reports.filter((other) => describe(other) === describe(one)).length <= reports.length / 2,
  );
  if (odd.length === 0) return null;
  const states = reports.map((one) => `${namesOf([one], members)}: ${describe(one)}`).join(", ");
  const names = namesOf(odd, members);
  const hint = odd.length < reports.length ? `start etcd, and replace ${names}` : RESTORE_HINT;
  return takeoverError("the members have different data", hint, {
    odd: names,
    members: states,
  });
}

function namesOf(reports: readonly EtcdReport[], members: readonly EtcdPeer[]): string {
  return reports.map(({ id }) => members.find((member) => member.id === id)?.name || id).join();
}

/** Whether a snapshot that was staged under `stagedId` implements a plan. */
export function isOfPlan(stagedId: string | null, { id }: TakeoverPlan): stagedId is string {
  return stagedId !== null && stagedId === spliceLogId(stagedId, id);
}

/** Returns the report with the most recent list of members. */
export function newestOf(reports: readonly EtcdReport[]): EtcdReport {
  return reports.reduce((a, b) =>
    (b.commit - a.commit || b.termEnds.length - a.termEnds.length) > 0 ? b : a,
  );
}

/** Returns 0 if the log ends before `index`, which must be at least `commit`. */
function termAt({ termEnds }: EtcdReport, index: number): number {
  return termEnds.find((end) => end.index >= index)?.term ?? 0;
}
