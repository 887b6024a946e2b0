// `cluster status` prints each member's role, version, lag and health, then the feature level, memory use and the
// reach of the history. It needs no credentials, and succeeds only if every member serves and counts toward quorum.
//
// Fields that etcd or an older kvd does not report are null, or `-` in the table.

import { ExitCode } from "../errors/exit-codes.ts";
import { usageError } from "../flags/flags.ts";
import { nullOnFailure } from "../errors/format-error.ts";
import type { Call } from "../cli/command.ts";
import type { MemberHealth } from "./member-health.ts";
import type { MemberMetrics } from "./member-metrics.ts";
import type { MemberDetails } from "./responses.ts";
import { allMembers } from "./member-health.ts";
import { surveyMembers, type SurveyedMember } from "./quorum-survey.ts";
import { listMemberDetails } from "./responses.ts";
import { capacityWarnings, readMemberMetrics, summarizeMetrics } from "./member-metrics.ts";
import { describeSplit } from "./split.ts";
import { formatTable } from "../io/table.ts";

interface MemberRow extends MemberMetrics {
  readonly name: string;
  readonly id: string;
  readonly role: "leader" | "follower" | "learner" | null;
  /** The number of committed raft entries that the member lacks. */
  readonly lag: number | null;
  /** `healthy`, or the reason why the member is not. */
  readonly health: string;
  readonly saved: SurveyedMember["saved"];
  readonly clientURLs: readonly string[];
  /** The time of the oldest state that each source can restore, in ISO 8601. */
  readonly historyStart: { readonly changeLog: string | null; readonly files: string | null } | null;
}

/** Runs `kvctl cluster status`. */
export async function printStatus({ words, printer, globals, connect }: Call): Promise<ExitCode> {
  if (words.length > 0) throw usageError("no arguments accepted", "kvctl cluster status");
  printer.outliveReader(); // the exit code matters even if stdout is closed
  await using session = await connect();
  const { client, signal } = session;
  const members = await allMembers(client, signal);
  const { timeoutMs } = globals;
  // Each probe has its own --timeout. With the total timeout, one hung member would hide all the others.
  const [{ members: healths, details: surveyed }, split] = await Promise.all([
    surveyMembers(client, members, { timeoutMs }),
    describeSplit(session, timeoutMs),
  ]);
  // Behind a proxy or NAT, only the endpoint may be reachable.
  const details = surveyed ?? (await listMemberDetails(client, { timeoutMs }).catch(nullOnFailure));
  const metrics = await Promise.all(members.map((member) => readMemberMetrics(client, member, details)));
  const leader = healths.find(({ isLeader }) => isLeader);
  const rows = healths
    .map((health, at) => {
      const detail = details?.find(({ id }) => id === health.member.id);
      return rowOf(health, { detail, leader, metrics: metrics[at] ?? null });
    })
    .toSorted((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
  const healthy = split === null && rows.length > 0 && rows.every(({ health }) => health === "healthy");
  const learners = new Set(rows.flatMap(({ id, role }) => (role === "learner" ? id : [])));
  const warnings = capacityWarnings(metrics.filter((_, at) => !learners.has(members[at]!.id)));
  if (globals.output === "json") printer.line(JSON.stringify({ healthy, members: rows, warnings }));
  else {
    const cells = rows.map(({ name, id, role, version, lag, health }) =>
      [name === "" ? null : name, id, role, version, lag, health].map((cell) => String(cell ?? "-")),
    );
    printer.text(formatTable(["NAME", "ID", "ROLE", "VERSION", "LAG", "HEALTH"], cells));
    for (const line of summarizeMetrics(rows)) printer.line(line);
    for (const line of rows.flatMap(describeHistory)) printer.line(line);
    // A disaster recovery chooses its survivor by these lines.
    if (leader === undefined) for (const line of rows.flatMap(describeSaved)) printer.line(line);
    for (const warning of warnings) printer.line(`Warning: ${warning}`);
  }
  if (split !== null) printer.note(split);
  return healthy ? ExitCode.Success : ExitCode.Unhealthy;
}

function rowOf(
  surveyed: SurveyedMember,
  known: {
    detail: MemberDetails | undefined;
    leader: MemberHealth | undefined;
    metrics: MemberMetrics | null;
  },
): MemberRow {
  const { member, state, isLeader, raftIndex, saved } = surveyed;
  const { name, id, clientURLs } = member;
  const { detail, leader } = known;
  const { version = null, featureLevel = null, memory = null } = known.metrics ?? {};
  const isRunning = state === "healthy" || state === "unhealthy";
  const role = detail?.isLearner === true ? "learner" : isLeader ? "leader" : isRunning ? "follower" : null;
  // Without a report from a kvd leader, compare the applied indexes.
  const leaderIndex = leader?.raftIndex ?? null;
  const estimate = isRunning && leaderIndex !== null && raftIndex !== null ? leaderIndex - raftIndex : null;
  const lag = detail?.behind ?? (estimate === null ? null : Math.max(0, estimate));
  const health = healthOf(surveyed, detail?.autoPromote === true);
  const start = detail?.historyStart ?? null;
  const historyStart = start && { changeLog: isoTime(start.changeLogMs), files: isoTime(start.filesMs) };
  return { name, id, role, version, lag, health, clientURLs, featureLevel, memory, historyStart, saved };
}

/** Returns the most specific reason why a member is not healthy, if there is one. */
function healthOf({ member, state, quorumFault }: SurveyedMember, awaitsPromotion: boolean): string {
  if (member.clientURLs.length === 0) return "not started";
  if (state === "unreachable" || state === "other cluster") return state;
  if (quorumFault === "disk stalled" || quorumFault === "snapshot stalled") return quorumFault;
  if (state === "unhealthy") return state;
  // A learner that awaits promotion is not healthy yet, so that scripts can wait for it.
  if (awaitsPromotion) return "catching up";
  return quorumFault === "unreachable" ? "peer URL unreachable" : (quorumFault ?? state);
}

function describeSaved({ name, saved }: MemberRow): string[] {
  return saved === null ? [] : [`Saved on ${name}: term ${saved.term}, index ${saved.index}`];
}

function isoTime(unixMs: number | null): string | null {
  return unixMs === null ? null : new Date(unixMs).toISOString();
}

function describeHistory({ name, historyStart }: MemberRow): string[] {
  const sources = Object.entries({
    "change log": historyStart?.changeLog,
    files: historyStart?.files,
  }).flatMap(([source, time]) => (typeof time === "string" ? `${source} since ${time}` : []));
  return sources.length === 0 ? [] : [`History on ${name}: ${sources.join(", ")}`];
}
