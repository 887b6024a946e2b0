// What `data inspect` has to say about one directory, as `-o json` prints it: fields are added, never renamed.

import type { NodeId } from "@kv/raft";
import type { WalError } from "@kv/wal";
import { shortPlace } from "./entry-text.ts";
import type { MemberData } from "./read-member.ts";
import { shellWord } from "../shell-word.ts";
import { isOfEtcd3, othersBehind, remainsOf } from "./remains.ts";
import type { Remains } from "./remains.ts";

/** One thing that is wrong. */
export interface Problem {
  /** `damaged`: what a server refuses. `incomplete`: files are missing. `warning`: it starts all the same. */
  readonly severity: "damaged" | "incomplete" | "warning";
  /** Of @kv/wal (`E_CRC`, …), or `SNAPSHOT`, `STATE`, `V3_DATABASE`, `REMOVED`, `BACKUP`, `UNFINISHED_WRITE`, `LOST_END`. */
  readonly code: string;
  readonly message: string;
  /** Where, for `data cut --at SEGMENT:OFFSET`; null when it is no place in the log. */
  readonly at: { readonly segment: string; readonly offset: number } | null;
  /** Entries behind the place that no snapshot has, as far as they can be told. */
  readonly behind: Remains | null;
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

/** One directory. */
export interface Report {
  readonly directory: string;
  readonly status: "good" | "damaged" | "incomplete";
  readonly writtenBy: "kv" | "etcd 2 or kv" | "etcd 2.0.0" | "etcd 3";
  readonly memberId: string | null;
  readonly name: string;
  readonly clusterId: string | null;
  readonly clusterVersion: string | null;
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
    /** Of the entries that are on the disk; 0 when there are none. */
    readonly firstIndex: number;
    readonly lastIndex: number;
    /** A lone member has agreed to all that it has. */
    readonly committed: number;
    readonly term: number;
    readonly vote: string;
  };
  /** Of the v2 API, as of the last entry that is known to be committed. */
  readonly keys: {
    readonly raftIndex: number;
    readonly etcdIndex: number;
    /** Without directories and hidden keys. */
    readonly count: number;
    readonly directories: number;
    readonly hidden: number;
    readonly withTtl: number;
  };
  /** Null when etcd 3 has not used the directory. */
  readonly v3: { readonly consistentIndex: number } | null;
  /** Null when etcd 3 has not used the directory. */
  readonly etcd36: { readonly starts: boolean; readonly reasons: readonly string[] } | null;
  readonly problems: readonly Problem[];
}

/** Looks for what is behind damage, too. */
export async function reportOn(data: MemberData): Promise<Report> {
  const { place, snapshots, log, state, v3 } = data;
  // Once kvd or etcd 2 has gone on from it, a database is only left over.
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

/** A log of kv without a snapshot and without a clean stop is one of etcd 2 to the last byte. */
function writerOf({ place, log, snapshots }: MemberData): Report["writtenBy"] {
  if (place.isOldLayout) return "etcd 2.0.0";
  if (log.hasPadding) return "etcd 3";
  return log.isClosed || snapshots[0]?.isOwn === true ? "kv" : "etcd 2 or kv";
}

/** Etcd 3.5 writes names to its own database alone. */
function membersOf({ state, v3, log }: MemberData): readonly ReportedMember[] {
  if (v3 !== null && log.hasPadding && v3.members.length > 0) return v3.members;
  return state.members.map(({ id, name, peerUrls, clientUrls }) => {
    return { id, name, peerURLs: peerUrls, clientURLs: clientUrls, isLearner: state.learners.includes(id) };
  });
}

function keysOf({ state }: MemberData): Report["keys"] {
  const keys = { count: 0, directories: 0, hidden: 0, withTtl: 0 };
  for (const { path, value, expiration, isHidden } of state.store.walk("/")) {
    if (!path.startsWith("/1/")) continue;
    if (expiration !== null) keys.withTtl++;
    if (isHidden) keys.hidden++;
    else if (value === null) keys.directories++;
    else keys.count++;
  }
  return { raftIndex: state.index, etcdIndex: state.store.index, ...keys };
}

const COPY_AGAIN = "copy the directory again, with the member stopped";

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
      `no snapshot is whole, and the log begins at entry ${first}`,
      adviceFor(data, null),
    );
  } else if (log.error !== null) problems.push(await logProblem(data, log.error));
  else if (!log.hasSnapshotRecord && base !== null) {
    const message = `the log knows nothing of the snapshot ${base.index}: the files are not of one moment`;
    add("incomplete", "E_NO_SNAPSHOT", message, [
      ...(data.place.walDir === "" ? [] : ["is the disk of --wal-dir mounted? If not, nothing is lost"]),
      ...(log.hasPadding ? ["if etcd was killed just then, start it once more, and stop it"] : []),
      COPY_AGAIN,
      "if there is nothing to copy any more, restore what kvctl backup makes of this one",
    ]);
  }
  for (const { file, problem } of snapshots) {
    const used = base === null ? "" : `; ${base.file} is used`;
    if (problem !== null) add("warning", "SNAPSHOT", `${file} is damaged (${problem})${used}`);
  }
  if (stateProblem !== null && log.error === null)
    add("damaged", "STATE", stateProblem, adviceFor(data, null));
  if (log.oldError !== null) {
    add("warning", log.oldError.code, `${log.oldError.message}; no server reads that segment any more`);
  }
  if (log.lostEnd !== null && log.error === null) {
    const message = `${log.lostEnd} has lost its records: entries behind ${log.lastIndex} may be missing`;
    const rest = othersIn(data).length > 0 ? REPLACE : `a lone one starts without them; ${RESTORE_IF_NEWER}`;
    // Without the record of its snapshot it does not start, and what to do was said.
    add(
      "incomplete",
      "LOST_END",
      message,
      log.hasSnapshotRecord ? [`if this is a copy: ${COPY_AGAIN}`, rest] : [],
    );
  }
  if (log.torn !== null) {
    const { segment, offset, isZero } = log.torn;
    const end = `${segment} ends in an unfinished write at ${offset}, which kvd cuts off at its next start`;
    const message = isZero ? `${end}; etcd 2 refuses to start on it` : end;
    const at = { segment, offset };
    problems.push({ severity: "warning", code: "UNFINISHED_WRITE", message, at, behind: null, advice: [] });
  }
  if (log.hasPadding && log.error === null) problems.push(...databaseProblems(data));
  const self = log.metadata?.nodeId;
  if (log.error !== null || self === undefined) return problems;
  if (state.isRemoved(self)) {
    add("warning", "REMOVED", "this member has been removed from its cluster, and does not start any more");
  } else if (state.voters.length > 0 && !knows(data, self)) {
    // Both have an id that the log does not name, and the flag would part the second from its cluster.
    add("warning", "BACKUP", "its log does not name it as a member", [
      "a backup starts with --force-new-cluster, once",
      "a member that was just added starts without, and gets the rest from the others",
    ]);
  }
  return problems;
}

/** Of the log, the snapshot and the database of etcd 3, which must be of one moment. */
function databaseProblems({ place, base, log, v3, v3Problem }: MemberData): readonly Problem[] {
  const common = { code: "V3_DATABASE", at: null, behind: null };
  if (v3Problem !== null) {
    return [{ ...common, severity: "damaged", message: `${place.v3Database}: ${v3Problem}`, advice: [] }];
  }
  const from = base?.index ?? 0;
  const index = v3?.consistentIndex ?? 0;
  if (index >= from && index <= log.lastIndex) return [];
  const found = v3 === null ? "is missing" : `is at entry ${index}`;
  const message = `member/snap/db ${found}, and the log goes from ${from} to ${log.lastIndex}: they are not of one moment`;
  return [{ ...common, severity: "incomplete", message, advice: [COPY_AGAIN] }];
}

function knows({ state, v3 }: MemberData, self: NodeId): boolean {
  return state.members.some(({ id }) => id === self) || v3?.members.some(({ id }) => id === self) === true;
}

/** Whether files of the log are missing, as opposed to damaged. */
export function isIncomplete({ code, at }: WalError): boolean {
  return at === null && (code === "E_NO_SEGMENT" || code === "E_GAP");
}

async function logProblem(data: MemberData, error: WalError): Promise<Problem> {
  const { code, message, at } = error;
  const behind = at === null ? null : await remainsOf(data.place.wal, at, data.base?.index ?? 0);
  const severity = isIncomplete(error) ? "incomplete" : "damaged";
  const before = othersIn(data);
  const others = at === null ? before : await othersBehind(data, at, before);
  return { severity, code, message, at, behind, advice: adviceFor(data, at, others) };
}

/**
 * Who votes beside this member. In front of its own entry, the log of a member that was added to a lone one names only that one.
 * A log that has lost its beginning does not say whose it is.
 */
function othersIn({ state, log }: MemberData): readonly NodeId[] {
  const self = log.metadata?.nodeId ?? (state.voters.length === 1 ? state.voters[0] : undefined);
  return state.voters.filter((id) => id !== self);
}

const REPLACE = "while other members are healthy: remove this one, empty its directory, and add it anew";
const RESTORE = "restore a backup, if there is one";
const RESTORE_IF_NEWER = "restore a backup only if that goes further: inspect it as well";

/** What to do, the best first. `others`: as they are behind the damage, as far as it can be told. */
function adviceFor(
  data: MemberData,
  at: Problem["at"],
  others: readonly string[] = othersIn(data),
): readonly string[] {
  const { place, snapshots, base, state, log, v3 } = data;
  // The beginning of the log is gone, and no snapshot is whole: it may be anybody's, and a cut would leave no key.
  if (state.voters.length === 0) {
    const isPartMissing = snapshots.length === 0 && /^E_(?:GAP|NO_SEGMENT)$/.test(log.error?.code ?? "");
    return [
      ...(isPartMissing ? ["is the disk of the data directory mounted? If not, nothing is lost"] : []),
      REPLACE,
      ...(others.length > 0 ? [] : [`of a lone one: ${RESTORE}`]),
    ];
  }
  const isAlone = others.length === 0;
  const self = log.metadata?.nodeId;
  const directory = shellWord(place.directory);
  const walDir = place.walDir === "" ? "" : ` --wal-dir ${shellWord(place.walDir)}`;
  if (isAlone && self === undefined && base !== null && (v3 === null || base.isOwn)) {
    return [
      `all but users and roles, up to entry ${base.index}: kvctl export --without-log --hidden --data-dir ${directory}`,
      RESTORE_IF_NEWER,
    ];
  }
  // The last segment has lost its records, and an earlier one says whose log it is.
  if (isAlone && base !== null && log.error?.code === "E_METADATA" && at === null) {
    return [
      `to keep all up to entry ${base.index}: restore what kvctl backup makes of this one`,
      RESTORE_IF_NEWER,
    ];
  }
  if (isOfEtcd3(data)) {
    return [isAlone ? RESTORE : REPLACE, `keys of the v2 API: kvctl export --data-dir ${directory}${walDir}`];
  }
  const advice = [isAlone ? RESTORE : REPLACE];
  // Without its beginning nothing of a log would be left.
  if (at === null || self === undefined) return advice;
  // Who was removed behind the damage is a member again after the cut.
  const alone = othersIn(data).length > 0 || !isAlone ? " --alone" : "";
  const cut = `kvctl data cut ${directory}${walDir} --at ${shortPlace(at)}${alone}`;
  // Damage that stops a start costs what came behind the newest snapshot at most, and a backup of last night costs the day.
  if (isAlone && log.lastIndex > 0) {
    return [
      `to keep all up to entry ${log.lastIndex}: ${cut}`, // at the end, where it can be copied
      RESTORE_IF_NEWER,
    ];
  }
  return [...advice, `last resort: ${cut}`];
}
