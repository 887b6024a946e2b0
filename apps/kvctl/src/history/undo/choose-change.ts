// Finds the change that `undo` reverts: the one at an index, or the last one of a path. If the user may mean another
// change, it prints the command for that one.

import { isQueueItem } from "@kv/server/internal/history";
import { keyOfPath, pathOfKey } from "@kv/store/internal";
import { expires } from "../../apply/plan.ts";
import type { Call } from "../../cli/command.ts";
import { failure, KvctlError } from "../../errors/kvctl-error.ts";
import { onOneLine } from "../../io/escape.ts";
import { shellWord } from "../../io/shell-quote.ts";
import { isWithin, parentOf, trimSlashes } from "../../tree/key-path.ts";
import { v3PathNote } from "../../tree/v3-path.ts";
import { joinBursts } from "./bursts.ts";
import type { ListedChange } from "./bursts.ts";
import { effectsOf, hasPrefix, nameOf, shortfallOf, soleVerbOf, summaryOf } from "./candidate.ts";
import type { Candidate, Chosen } from "./candidate.ts";
import { formatChangeName } from "./change-name.ts";
import type { ChangeName } from "./change-name.ts";
import { ClusterSources } from "../sources/from-cluster.ts";
import { liveLeases, liveLeasesOfAnyOwner } from "./live-leases.ts";
import { NamedChange } from "./named-change.ts";
import { readPresent } from "../present.ts";
import { RecentChanges } from "./recent-changes.ts";
import type { RecentChange, RecentOptions } from "./recent-changes.ts";
import { commandLine } from "../restore.ts";
import { readUnfinished } from "./unfinished-undo.ts";

type Search = Pick<RecentOptions, "expiring" | "shortfallOf">;

const LAST_RESORT = "for older states, run kvctl rollback with --backup or an old --data-dir";

/**
 * `undo` warns about an earlier change that has `ratio` times the keys of the last one and is at most `withinMs` older.
 * If the last change only creates keys, any larger deletion qualifies, because programs often recreate a deleted key.
 */
const LARGER = { ratio: 5, withinMs: 3_600_000 };

/** Returns the command that reverts a change: all of it, or the part within `path`. */
export function commandFor(call: Call, change: Candidate, path?: string): string {
  const effects = effectsOf(change).filter(([, { before }]) => before?.isOwned !== true);
  const isOfQueue = effects.length > 0 && effects.every(([key]) => isQueueItem(key));
  return commandLine(call, "undo", path, [
    "--change",
    formatChangeName(nameOf(change)),
    ...(isOfQueue ? ["--queues"] : []),
  ]);
}

/** Describes a change that was read within `root`, with the command that reverts no more than that. */
function offer(call: Call, change: ListedChange, root: string): string {
  const isPart = root !== "" && reachesOutside(change, (key) => isWithin(key, root));
  const command = commandFor(call, change, change.directory ?? (isPart ? root : undefined));
  return `${summaryOf(change)}; to revert it, run: ${command}`;
}

/**
 * Returns the named change, and warns if it is one step of a burst.
 *
 * @throws {KvctlError} if there is no such change, or no source has all of it
 */
export async function changeAt(call: Call, sources: ClusterSources, name: ChangeName): Promise<Chosen> {
  const root = sources.root.key;
  const create = (): NamedChange =>
    new NamedChange(root, sources.hasMoves, name, typeof name === "number" ? recentOf(sources) : undefined);
  const { found, reader, laterWrites, shortfall, recent } = (await sources.collect(create)).at(-1)!;
  const reason = shortfall();
  if (reason !== null) throw sources.failure(reason, LAST_RESORT);
  if (found === undefined)
    throw failure(
      `${onOneLine(root || "/")} has no change at index ${formatChangeName(name)}; kvctl undo lists the recent changes`,
    );
  await recent?.finish();
  for (const burst of recent === undefined ? [] : joinBursts(recent, sources))
    if (burst.range !== undefined && burst.revision.changes.includes(found.revision.changes[0]!))
      call.printer.warn(`the change is part of a burst that ${offer(call, burst, root)}`);
  return { ...found, reader, laterWrites };
}

/**
 * Returns the last change of the path that the user has typed, or the change whose undo was interrupted.
 *
 * @throws {KvctlError} if there is none, no source has all of it, or the word is a v3 prefix with a later change
 */
export async function lastChange(call: Call, sources: ClusterSources, word: string): Promise<Chosen> {
  const { printer } = call;
  const { key: root, node } = sources.root;
  const name = onOneLine(root || "/");
  const { nodes } = await readPresent(sources.session, sources.root);
  const recent = await collectRecent(sources, {
    expiring: new Set([...nodes.values()].flatMap((one) => (one.dir && expires(one) ? one.key : []))),
    shortfallOf: ({ last, start }) => {
      if (last !== undefined) return shortfallOf(last);
      return start === 0
        ? null
        : `the history starts after index ${start}, and has no change of ${name} to undo`;
    },
  });
  const directory = node?.dir === true ? (recent.runDirectory ?? root) : undefined;
  const unfinished =
    directory === undefined ? undefined : await readUnfinished(sources.session, directory, root);
  if (unfinished !== undefined) {
    printer.note(`continuing the interrupted undo of the change at index ${formatChangeName(unfinished)}`);
    return changeAt(call, sources, unfinished);
  }

  const { last } = recent;
  // A word such as `/~relative/app` is already the path of a v3 key.
  const key = /^\/~relative\/[^/]/.test(word) ? (keyOfPath(word) ?? word) : word;
  if (sources.hasMoves && root !== "") await checkPrefix(call, { key, path: root }, last);
  const isMissing = sources.hasMoves && last === undefined && node === null;
  const note = isMissing && key === word ? v3PathNote(trimSlashes(word)) : null;
  if (note !== null) printer.note(note);
  const reason = recent.shortfall();
  if (reason !== null) throw sources.failure(reason, LAST_RESORT);
  if (last === undefined)
    throw failure(`${name} has no change to undo; the ordinary life of expiring keys does not count`);
  if (recent.passedIndex > last.revision.index)
    printer.note(`passing over later changes of expiring keys, the last at index ${recent.passedIndex}`);
  const listed = joinBursts(recent, sources).filter(
    (one) => one.directory === undefined || soleVerbOf(one) !== "created",
  );
  for (const larger of largerChanges(listed, last)) {
    const isOwn = larger.revision.index === last.revision.index;
    printer.warn(
      `${isOwn ? "the last change ends a burst that" : "a larger change before the last one"} ${offer(call, larger, root)}`,
    );
  }
  return { ...last, reader: recent.reader, laterWrites: new Map() };
}

/** Reports whether a change also wrote keys outside the selected paths. */
export function reachesOutside({ revision }: Candidate, isInside: (path: string) => boolean): boolean {
  // If a parent's removal follows another change, `isShared` shows whether the parent was empty by then.
  const written = revision.changes.filter(({ removal }, at) => at === 0 || removal === undefined);
  const paths = [revision.runDirectory, ...written.map(({ key }) => key)];
  return revision.isShared === true || paths.some((path) => path !== undefined && !isInside(path));
}

/** Returns the changes of the first source that suffices, or else of the one that reaches furthest back. */
export async function collectRecent(sources: ClusterSources, options: Search): Promise<RecentChanges> {
  const all = await sources.collect(() => recentOf(sources, options));
  return all.reduce((best, next) => (next.start <= best.start || next.shortfall() === null ? next : best));
}

function recentOf(sources: ClusterSources, options: Search = { shortfallOf: () => null }): RecentChanges {
  const { session, root, hasMoves } = sources;
  const liveLeasesOf = async (ids: ReadonlySet<string>): Promise<Set<string>> => {
    const usable = await liveLeases(session, ids, sources.namesHidden);
    const others = hasMoves && !sources.namesHidden ? [...ids].filter((id) => !usable.has(id)) : [];
    return new Set([...usable, ...(await liveLeasesOfAnyOwner(session, others))]);
  };
  return new RecentChanges({ ...options, root: root.key, hasMoves, liveLeasesOf });
}

/** Returns the latest and the largest of the larger changes that precede `last`. */
function largerChanges(changes: readonly ListedChange[], last: RecentChange): Set<ListedChange> {
  const sinceMs = (last.unixMs ?? 0) - LARGER.withinMs;
  const isCreation = soleVerbOf(last) === "created";
  const isLarger = (one: RecentChange): boolean =>
    one.size >= LARGER.ratio * last.size ||
    (isCreation && one.size > last.size && soleVerbOf(one) === "deleted");
  const larger = changes.filter((one) => (one.unixMs ?? sinceMs) >= sinceMs && isLarger(one));
  return new Set([...larger.slice(0, 1), ...larger.toSorted((a, b) => b.weight - a.weight).slice(0, 1)]);
}

/** Names the last change of the v3 keys that start with `key`, unless they are at `path` and that has a change. */
async function checkPrefix(
  call: Call,
  { key, path }: { readonly key: string; readonly path: string },
  last: Candidate | undefined,
): Promise<void> {
  if (last !== undefined && pathOfKey(trimSlashes(key)) === path) return;
  const root = parentOf(pathOfKey(key));
  await using sources = await ClusterSources.open(call, { root, isFiltered: true });
  const matchesIn = ({ changes }: RecentChanges): RecentChange[] =>
    changes.filter((one) => hasPrefix(one, key));
  const shortfall = (recent: RecentChanges): string | null =>
    recent.start <= (last?.revision.index ?? 0) || matchesIn(recent).length > 0
      ? null
      : "no change has the prefix";
  const prefix = `the v3 prefix ${onOneLine(shellWord(key))}`;
  const matches = await collectRecent(sources, { shortfallOf: shortfall }).then(
    matchesIn,
    (error: unknown) => {
      if (!(error instanceof KvctlError)) throw error;
      call.printer.warn(`the changes of ${prefix} could not be read`);
      return [];
    },
  );
  const [match] = matches;
  if (match === undefined) return;
  for (const change of [...largerChanges(matches, match), match])
    call.printer.warn(`a change of ${prefix} ${offer(call, change, root)}`);
  if (last !== undefined && last.revision.index < match.revision.index)
    throw failure(
      `nothing was changed; if you mean the path instead of the prefix, run: ${commandLine(call, "undo", path, [])}`,
    );
}
