// Builds the `data inspect` report for one directory. This is the `-o json` schema, so fields may be added
// but never renamed.

import type { Store } from "@kv/store";
import type { NodeId } from "@kv/raft";
import type { WalError } from "@kv/wal";
import { formatPosition } from "./entry-text.ts";
import type { MemberData } from "./read-member.ts";
import { shellWord } from "../io/shell-quote.ts";
import { isWrittenByEtcd3, otherMembersAfter, entriesAfter } from "./after-corruption.ts";
import type { EntryRange } from "./after-corruption.ts";

/** A problem found in the directory. */
export interface Problem {
  /**
   * `damaged`: a server cannot start. `incomplete`: files are missing. `warning`: the data is still readable.
   */
  readonly severity: "damaged" | "incomplete" | "warning";
  /**
   * A @kv/wal code such as `E_CRC`, or `SNAPSHOT`, `STATE`, `V3_DATABASE`, `REMOVED`, `BACKUP`,
   * `UNFINISHED_WRITE` or `LOST_END`.
   */
  readonly code: string;
  readonly message: string;
  /** The WAL position for `data cut --at`, or null if the problem has none. */
  readonly at: { readonly segment: string; readonly offset: number } | null;
  /** The decodable entries after `at` that no snapshot covers. */
  readonly behind: EntryRange | null;
  readonly advice: readonly string[];
}

/** A member of the cluster. */
export interface ReportedMember {
  readonly id: string;
  readonly name: string;
  readonly peerURLs: readonly string[];
  readonly clientURLs: readonly string[];
  readonly isLearner: boolean;
}

/** The report for one directory. */
export interface Report {
  readonly directory: string;
  readonly status: "good" | "damaged" | "incomplete";
  readonly writtenBy: "kv" | "etcd 2 or kv" | "etcd 2.0.0" | "etcd 3";
  readonly memberId: string | null;
  readonly name: string;
  readonly clusterId: string | null;
  readonly clusterVersion: string | null;
  readonly featureLevel: number;
  /** 1 is the format of etcd 2. Format N + 1 is written just before the feature level is raised to N. */
  readonly dataFormat: number;
  readonly members: readonly ReportedMember[];
  /** Newest first. */
  readonly snapshots: readonly {
    readonly file: string;
    readonly sizeBytes: number;
    readonly index: number;
    readonly term: number;
    readonly problem: string | null;
  }[];
  readonly log: {
    readonly segments: MemberData["log"]["segments"];
    /** The first index on disk, or 0 if there are no entries. */
    readonly firstIndex: number;
    readonly lastIndex: number;
    /** The commit index. In a single-member cluster, all entries count as committed. */
    readonly committed: number;
    readonly term: number;
    readonly vote: string;
  };
  /** Statistics of the v2 store at the last entry that is known to be committed. */
  readonly keys: {
    readonly raftIndex: number;
    readonly etcdIndex: number;
    /** Excludes directories and hidden keys. */
    readonly count: number;
    readonly directories: number;
    readonly hidden: number;
    readonly withTtl: number;
  };
  /** Null if etcd 3 has not used the directory. */
  readonly v3: { readonly consistentIndex: number } | null;
  /** Null if etcd 3 has not used the directory. */
  readonly etcd36: { readonly starts: boolean; readonly reasons: readonly string[] } | null;
  readonly problems: readonly Problem[];
}

/** Builds the report. If the WAL is corrupt, this also scans the entries after the corruption. */
export async function reportOn(data: MemberData): Promise<Report> {
  const { place, snapshots, log, state, v3 } = data;
  // Once kvd or etcd 2 has written to the WAL, the v3 database is stale.
  const upgrade = log.hasPadding ? data.upgrade : null;
  const problems = await problemsOf(data);
  const self = log.metadata?.nodeId ?? null;
  const members = membersOf(data);
  const reasons = upgrade?.reasons(data) ?? [];
  const first = log.segments.find(({ firstIndex }) => firstIndex > 0);
  return {
    directory: place.directory,
    status: worstOf(problems),
    writtenBy: writerOf(data),
    memberId: self,
    name: members.find(({ id }) => id === self)?.name ?? "",
    clusterId: log.metadata?.clusterId ?? null,
    clusterVersion: v3?.clusterVersion ?? state.clusterVersion,
    featureLevel: state.store.featureLevel,
    dataFormat: formatOf(data),
    members,
    snapshots: snapshots.map(({ isOwn: _isOwn, ...snapshot }) => snapshot),
    log: {
      segments: log.segments,
      firstIndex: first?.firstIndex ?? 0,
      lastIndex: Math.max(log.lastIndex, ...log.segments.map(({ lastIndex }) => lastIndex)),
      committed: Math.max(log.hardState.commit, state.index),
      term: log.hardState.term,
      vote: log.hardState.vote,
    },
    keys: keysOf(data),
    v3: v3 === null ? null : { consistentIndex: v3.consistentIndex },
    etcd36: upgrade === null ? null : { starts: reasons.length === 0, reasons },
    problems,
  };
}

function worstOf(problems: readonly Problem[]): Report["status"] {
  if (problems.some(({ severity }) => severity === "damaged")) return "damaged";
  return problems.some(({ severity }) => severity === "incomplete") ? "incomplete" : "good";
}

function formatOf({ log, state }: MemberData): number {
  return log.format ?? state.store.featureLevel + 1;
}

/** Identifies the writer. Without a snapshot or a clean shutdown, kv's WAL is byte-identical to etcd 2's. */
function writerOf(data: MemberData): Report["writtenBy"] {
  const { place, log, snapshots } = data;
  if (formatOf(data) > 1) return "kv";
  if (place.isOldLayout) return "etcd 2.0.0";
  if (log.hasPadding) return "etcd 3";
  return log.isClosed || snapshots[0]?.isOwn === true ? "kv" : "etcd 2 or kv";
}

/** Returns the members, preferring the v3 database because etcd 3.5 stores their names only there. */
function membersOf({ state, v3, log }: MemberData): readonly ReportedMember[] {
  if (v3 !== null && log.hasPadding && v3.members.length > 0) return v3.members;
  return state.members.map(({ id, name, peerUrls, clientUrls }) => {
    return { id, name, peerURLs: peerUrls, clientURLs: clientUrls, isLearner: state.learners.includes(id) };
  });
}

function keysOf({ state }: MemberData): Report["keys"] {
  return { raftIndex: state.index, etcdIndex: state.store.index, ...countKeys(state.store) };
}

/** Counts the users' keys by kind. */
export function countKeys(store: Store): Omit<Report["keys"], "raftIndex" | "etcdIndex"> {
  const keys = { count: 0, directories: 0, hidden: 0, withTtl: 0 };
  for (const { path, value, expiration, isHidden } of store.walk("/")) {
    if (!path.startsWith("/1/")) continue;
    if (expiration !== null) keys.withTtl++;
    if (isHidden) keys.hidden++;
    else if (value === null) keys.directories++;
    else keys.count++;
  }
  return keys;
}

const COPY_AGAIN = "stop the member and copy the directory again";

async function problemsOf(data: MemberData): Promise<readonly Problem[]> {
  const { snapshots, base, log, state, stateProblem } = data;
  const problems: Problem[] = [];
  const add = (
    severity: Problem["severity"],
    code: string,
    message: string,
    advice: readonly string[] = [],
  ) => problems.push({ severity, code, message, at: null, behind: null, advice });

  if (log.error?.code === "E_NO_SEGMENT" && snapshots.length > 0 && base === null) {
    const first = log.segments.find(({ firstIndex }) => firstIndex > 0)?.firstIndex;
    add(
      "damaged",
      "SNAPSHOT",
      `no snapshot is valid, and the WAL begins at entry ${first}`,
      adviceFor(data, null),
    );
  } else if (log.error !== null) problems.push(await logProblem(data, log.error));
  else if (!log.hasSnapshotRecord && base !== null) {
    const message = `the WAL has no record of snapshot ${base.index}: the files are from different points in time`;
    add("incomplete", "E_NO_SNAPSHOT", message, [
      ...(data.place.walDir === ""
        ? []
        : ["check that the --wal-dir volume is mounted; if it is not, no data is lost"]),
      ...(log.hasPadding
        ? ["if etcd was killed while writing the snapshot, start it again and stop it cleanly"]
        : []),
      COPY_AGAIN,
      "if the original is gone, run kvctl backup on this directory and restore that backup",
    ]);
  }
  for (const { file, problem } of snapshots) {
    const used = base === null ? "" : `; ${base.file} is used`;
    if (problem !== null) add("warning", "SNAPSHOT", `${file} is corrupt (${problem})${used}`);
  }
  if (stateProblem !== null && log.error === null)
    add("damaged", "STATE", stateProblem, adviceFor(data, null));
  if (log.oldError !== null) {
    add("warning", log.oldError.code, `${log.oldError.message}; that segment is no longer needed`);
  }
  if (log.lostEnd !== null && log.error === null) {
    const message = `${log.lostEnd} has lost its records: entries after ${log.lastIndex} may be missing`;
    const rest =
      othersIn(data).length > 0
        ? REPLACE
        : `a single-member cluster starts without them; ${RESTORE_IF_NEWER}`;
    // If the snapshot record is missing too, the member cannot start, and that problem carries the advice.
    add(
      "incomplete",
      "LOST_END",
      message,
      log.hasSnapshotRecord ? [`if this is a copy: ${COPY_AGAIN}`, rest] : [],
    );
  }
  if (log.torn !== null) {
    const { segment, offset, isZero } = log.torn;
    const end = `${segment} ends in a torn write at offset ${offset}, which kvd truncates at its next start`;
    const message = isZero ? `${end}; etcd 2 cannot start from it` : end;
    const at = { segment, offset };
    problems.push({ severity: "warning", code: "UNFINISHED_WRITE", message, at, behind: null, advice: [] });
  }
  if (log.hasPadding && log.error === null) problems.push(...databaseProblems(data));
  const self = log.metadata?.nodeId;
  if (log.error !== null || self === undefined) return problems;
  if (state.isRemoved(self)) {
    add("warning", "REMOVED", "this member was removed from its cluster and can no longer start");
  } else if (state.voters.length > 0 && !knows(data, self)) {
    // A backup and a newly added member look alike, and --force-new-cluster would split the latter from its
    // cluster.
    add("warning", "BACKUP", "this member's ID is not in the membership recorded in its WAL", [
      "if this is a backup, start it once with --force-new-cluster",
      "if this member was just added, start it normally; it catches up from the leader",
    ]);
  }
  return problems;
}

/** Checks that the WAL, the snapshot and the v3 database are from the same point in time. */
function databaseProblems({ place, base, log, v3, v3Problem }: MemberData): readonly Problem[] {
  const common = { code: "V3_DATABASE", at: null, behind: null };
  if (v3Problem !== null) {
    return [{ ...common, severity: "damaged", message: `${place.v3Database}: ${v3Problem}`, advice: [] }];
  }
  const from = base?.index ?? 0;
  const index = v3?.consistentIndex ?? 0;
  if (index >= from && index <= log.lastIndex) return [];
  const found = v3 === null ? "is missing" : `is at entry ${index}`;
  const message = `member/snap/db ${found}, and the WAL covers ${from} to ${log.lastIndex}: the files are from different points in time`;
  return [{ ...common, severity: "incomplete", message, advice: [COPY_AGAIN] }];
}

function knows({ state, v3 }: MemberData, self: NodeId): boolean {
  return state.members.some(({ id }) => id === self) || v3?.members.some(({ id }) => id === self) === true;
}

/** Reports whether WAL files are missing rather than corrupt. */
export function isIncomplete({ code, at }: WalError): boolean {
  return at === null && (code === "E_NO_SEGMENT" || code === "E_GAP");
}

async function logProblem(data: MemberData, error: WalError): Promise<Problem> {
  const { code, message, at } = error;
  const behind = at === null ? null : await entriesAfter(data.place.wal, at, data.base?.index ?? 0);
  const severity = isIncomplete(error) ? "incomplete" : "damaged";
  const before = othersIn(data);
  const others = at === null ? before : await otherMembersAfter(data, at, before);
  return { severity, code, message, at, behind, advice: adviceFor(data, at, others) };
}

/**
 * Returns the other voters. Before its own addition, a new member's WAL lists only the existing members. If
 * the WAL's metadata is lost, a sole voter is assumed to be this member.
 */
function othersIn({ state, log }: MemberData): readonly NodeId[] {
  const self = log.metadata?.nodeId ?? (state.voters.length === 1 ? state.voters[0] : undefined);
  return state.voters.filter((id) => id !== self);
}

/** The advice for a corrupt member of a larger cluster. */
export const REPLACE =
  "if the other members are healthy: remove this member, move its data directory aside, and add it again";
const RESTORE = "restore a backup, if there is one";
const RESTORE_IF_NEWER = "restore a backup only if it is more recent; inspect it to compare";

/**
 * Returns recovery options, best first. `others` is the best estimate of the membership after the corruption.
 */
function adviceFor(
  data: MemberData,
  at: Problem["at"],
  others: readonly string[] = othersIn(data),
): readonly string[] {
  const { place, snapshots, base, state, log, v3 } = data;
  // The start of the WAL is lost and no snapshot is valid, so the membership is unknown and a cut would leave
  // no keys.
  if (state.voters.length === 0) {
    const isPartMissing = snapshots.length === 0 && /^E_(?:GAP|NO_SEGMENT)$/.test(log.error?.code ?? "");
    return [
      ...(isPartMissing ? ["check that the data volume is mounted; if it is not, no data is lost"] : []),
      REPLACE,
      ...(others.length > 0 ? [] : [`for a single-member cluster: ${RESTORE}`]),
    ];
  }
  const isAlone = others.length === 0;
  const self = log.metadata?.nodeId;
  const directory = shellWord(place.directory);
  const walDir = place.walDir === "" ? "" : ` --wal-dir ${shellWord(place.walDir)}`;
  if (isAlone && self === undefined && base !== null && (v3 === null || base.isOwn)) {
    return [
      `to export keys (without users and roles) up to entry ${base.index}: kvctl export --without-log --hidden --data-dir ${directory}`,
      RESTORE_IF_NEWER,
    ];
  }
  // The last segment has lost its records, but an earlier one identifies the member.
  if (isAlone && base !== null && log.error?.code === "E_METADATA" && at === null) {
    return [
      `to keep the data up to entry ${base.index}: run kvctl backup on this directory and restore that backup`,
      RESTORE_IF_NEWER,
    ];
  }
  if (isWrittenByEtcd3(data)) {
    return [
      isAlone ? RESTORE : REPLACE,
      `to export the v2 keys: kvctl export --data-dir ${directory}${walDir}`,
    ];
  }
  const advice = [isAlone ? RESTORE : REPLACE];
  // If the WAL's metadata is lost, a cut would leave nothing.
  if (at === null || self === undefined) return advice;
  // A cut restores members that were removed after the corruption.
  const alone = othersIn(data).length > 0 || !isAlone ? " --alone" : "";
  const cut = `kvctl data cut ${directory}${walDir} --at ${formatPosition(at)}${alone}`;
  // A cut loses at most the entries since the newest snapshot, whereas a nightly backup can lose a day.
  if (isAlone && log.lastIndex > 0) {
    return [
      `to keep the data up to entry ${log.lastIndex}: ${cut}`, // the command comes last, for easy copying
      RESTORE_IF_NEWER,
    ];
  }
  return [...advice, `last resort: ${cut}`];
}
