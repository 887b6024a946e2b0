// `undo` without a path lists the recent changes that the user may read. On a terminal, the user picks one.

import type { Call } from "../cli/command.ts";
import { argumentError, KvctlError } from "../errors/kvctl-error.ts";
import { parseDurationMs } from "../flags/flags.ts";
import { pluralize } from "../io/pluralize.ts";
import { askOnTerminal } from "../io/stdin.ts";
import { formatTable } from "../io/table.ts";
import { indexOf, summaryOf } from "./candidate.ts";
import { collectRecent, commandFor } from "./choose-change.ts";
import { ClusterSources } from "./from-cluster.ts";
import { formatAge, formatTime } from "./moment.ts";
import type { RecentChange, RecentChanges } from "./recent-changes.ts";

const DEFAULT_LIMIT = 20;

/** Keys that were written this often count among the latest changes only in the first few rows. */
const HEARTBEAT = { writeCount: 5, shownCount: 3 };

/**
 * Without --since, a source suffices if it reaches this far back, or has as much as a small change log. A member's files
 * take much longer to read, but its change log is short after a restart.
 */
const ENOUGH = { ageMs: 15 * 60_000, sizeBytes: 2 * 1024 * 1024 };

/** Prints the list, and returns the index of the change that the user picks, if any. */
export async function pickChange(call: Call): Promise<number | undefined> {
  const isInteractive = call.confirm() !== null && call.globals.output !== "json";
  const indexes = await printList(call, isInteractive);
  if (!isInteractive && call.flags.has("yes"))
    throw argumentError("nothing was changed; --yes requires a key or --change");
  if (!isInteractive || indexes.length === 0) return undefined;
  const answer = await askOnTerminal(`Undo which change? [1-${indexes.length}, or Enter for none] `);
  if (answer === "") return undefined;
  const index = indexes[Number(answer) - 1] ?? indexes.find((one) => String(one) === answer);
  if (index === undefined)
    throw new KvctlError("E_ARGUMENT", "nothing was changed; the list has no such number");
  return index;
}

async function printList(call: Call, isNumbered: boolean): Promise<number[]> {
  const { flags, globals, printer } = call;
  const limit = flags.integer("limit") ?? DEFAULT_LIMIT;
  if (limit < 1) throw argumentError("--limit must be at least 1");
  const since = flags.text("since");
  const ageMs = since === undefined ? ENOUGH.ageMs : (parseDurationMs(since) ?? 0);
  if (ageMs <= 0) throw argumentError("--since must be an age such as 90m or 2d");

  await using sources = await ClusterSources.open(call, {
    root: "",
    includesHidden: true,
    isFiltered: true,
    onlyCompares: true,
  });
  const ageOf = (unixMs: number | null): number =>
    unixMs === null ? 0 : Date.now() + sources.clockOffsetMs - unixMs;
  const suffices = ({ start, startMs, sizeBytes }: RecentChanges): boolean =>
    start === 0 || ageOf(startMs) >= ageMs || (since === undefined && sizeBytes >= ENOUGH.sizeBytes);
  const recent = await collectRecent(sources, {
    shortfallOf: (one) => (suffices(one) ? null : `the history starts after index ${one.start}`),
  });
  const tooOld = since === undefined ? -1 : recent.changes.findIndex(({ unixMs }) => ageOf(unixMs) > ageMs);
  const changes = tooOld === -1 ? recent.changes : recent.changes.slice(0, tooOld);
  const shown = select(changes, limit);

  const rows = shown.map((change, at) => {
    const { unixMs, writeCount } = change;
    const [index, summary] = [indexOf(change), summaryOf(change)];
    const command = commandFor(change);
    const time = unixMs === null ? null : formatTime(unixMs);
    if (globals.output === "json") printer.json({ index, time, summary, writeCount, command });
    const age = unixMs === null ? "unknown" : formatAge(ageOf(unixMs));
    const repeats = writeCount > 1 ? ` (last of ${writeCount} writes)` : "";
    return [...(isNumbered ? [String(at + 1)] : []), age, String(index), summary + repeats, command];
  });
  if (rows.length === 0) printer.note("there are no recent changes");
  else if (globals.output !== "json")
    printer.text(formatTable([...(isNumbered ? ["#"] : []), "AGE", "INDEX", "CHANGE", "TO REVERT IT"], rows));

  const omitted = changes.length - shown.length;
  if (omitted > 0)
    printer.note(`${pluralize(omitted, "smaller change")} omitted; to see more, raise --limit`);
  if (recent.start > 0 && tooOld === -1) {
    const hours = Math.ceil((2 * Math.max(ageMs, ageOf(recent.startMs))) / 3_600_000);
    const more = `run${sources.namesHidden ? "" : " as root"}: kvctl undo --since ${hours}h`;
    const advice =
      sources.offersFiles && (suffices(recent) || !sources.namesHidden) ? `; for older changes, ${more}` : "";
    printer.note(`the list is complete only after index ${recent.start}${advice}`);
  }
  return shown.map(indexOf);
}

/** Fills half of the list with the latest changes, and the rest with the largest ones, so that no traffic buries those. */
function select(changes: readonly RecentChange[], limit: number): RecentChange[] {
  const latest = changes
    .filter(({ writeCount }, at) => at < HEARTBEAT.shownCount || writeCount < HEARTBEAT.writeCount)
    .slice(0, Math.ceil(limit / 2));
  const taken = new Set(latest);
  const largest = changes
    .filter((change) => !taken.has(change))
    .toSorted((a, b) => b.weight - a.weight || a.writeCount - b.writeCount);
  return [...latest, ...largest.slice(0, limit - latest.length)].toSorted(
    (a, b) => b.revision.index - a.revision.index,
  );
}
