// `undo` without a path lists the recent changes that the user may read. On a terminal, the user picks one.

import { formatAge } from "@kv/shared/age";
import type { Call } from "../../cli/command.ts";
import { argumentError, KvctlError } from "../../errors/kvctl-error.ts";
import { parseDurationMs } from "../../flags/flags.ts";
import { pluralize } from "../../io/pluralize.ts";
import { askOnTerminal } from "../../io/stdin.ts";
import { formatTable } from "../../io/table.ts";
import { joinBursts } from "./bursts.ts";
import type { ListedChange } from "./bursts.ts";
import { effectsOf, indexOf, nameOf, summaryOf, verbOf } from "./candidate.ts";
import { formatChangeName } from "./change-name.ts";
import { collectRecent, commandFor } from "./choose-change.ts";
import { ClusterSources } from "../sources/from-cluster.ts";
import { formatTime } from "../moment.ts";
import { commandLine } from "../restore.ts";
import { isHeartbeat } from "./recent-changes.ts";
import type { RecentChanges } from "./recent-changes.ts";

const DEFAULT_LIMIT = 20;

/** Heartbeats count among the latest changes only in this many rows at the top. */
const HEARTBEAT_ROWS = 3;

/**
 * Without --since, a source suffices if it reaches this far back, or has as much as a small change log. A member's files
 * take much longer to read, but its change log is short after a restart.
 */
const ENOUGH = { ageMs: 15 * 60_000, sizeBytes: 2 * 1024 * 1024 };

/** Prints the list, and returns the change that the user picks, if any. */
export async function pickChange(call: Call): Promise<ListedChange | undefined> {
  const isInteractive = call.confirm() !== null && call.globals.output !== "json";
  const shown = await printList(call, isInteractive);
  if (!isInteractive && call.flags.has("yes"))
    throw argumentError("nothing was changed; --yes requires a key or --change");
  if (!isInteractive || shown.length === 0) return undefined;
  const answer = await askOnTerminal(`Undo which change? [1-${shown.length}, or Enter for none] `);
  if (answer === "") return undefined;
  const picked =
    shown[Number(answer) - 1] ??
    shown.find((one) => [String(indexOf(one)), formatChangeName(nameOf(one))].includes(answer));
  if (picked === undefined)
    throw new KvctlError("E_ARGUMENT", "nothing was changed; the list has no such number");
  return picked;
}

async function printList(call: Call, isNumbered: boolean): Promise<ListedChange[]> {
  const { flags, globals, printer } = call;
  const limit = flags.integer("limit") ?? DEFAULT_LIMIT;
  if (limit < 1) throw argumentError("--limit must be at least 1");
  const since = flags.text("since");
  const ageMs = since === undefined ? ENOUGH.ageMs : (parseDurationMs(since) ?? 0);
  if (ageMs <= 0) throw argumentError("--since must be an age such as 90m or 2d");

  await using sources = await ClusterSources.open(call, {
    root: "",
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
  const all = joinBursts(recent, sources);
  const tooOld = since === undefined ? -1 : all.findIndex(({ unixMs }) => ageOf(unixMs) > ageMs);
  const changes = tooOld === -1 ? all : all.slice(0, tooOld);
  const shown = select(changes, limit);

  const rows = shown.map((change, at) => {
    const { unixMs, writeCount, range } = change;
    const [index, summary] = [
      range === undefined ? indexOf(change) : formatChangeName(range),
      summaryOf(change),
    ];
    const command = commandFor(call, change, change.directory);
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
    const more = `run${sources.namesHidden ? "" : " as root"}: ${commandLine(call, "undo", undefined, ["--since", `${hours}h`])}`;
    const advice =
      sources.offersFiles && (suffices(recent) || !sources.namesHidden) ? `; for older changes, ${more}` : "";
    printer.note(`the list is complete only after index ${recent.start}${advice}`);
  }
  return shown;
}

/**
 * Fills half of the list with the latest changes, and the rest with the largest ones, so that no traffic buries those.
 * Overwritten values get up to half of that rest, because any deletion outweighs them.
 */
function select(changes: readonly ListedChange[], limit: number): ListedChange[] {
  const latest = changes
    .filter((change, at) => at < HEARTBEAT_ROWS || !isHeartbeat(change))
    .slice(0, Math.ceil(limit / 2));
  const taken = new Set(latest);
  const largest = changes
    .filter((change) => !taken.has(change))
    .toSorted((a, b) => b.weight - a.weight || a.writeCount - b.writeCount);
  const overwrites = largest
    .filter((one) => !isHeartbeat(one) && effectsOf(one).some(([, change]) => verbOf(change) === "changed"))
    .slice(0, Math.floor((limit - latest.length) / 2));
  return [...new Set([...latest, ...overwrites, ...largest])]
    .slice(0, limit)
    .toSorted((a, b) => b.revision.index - a.revision.index);
}
