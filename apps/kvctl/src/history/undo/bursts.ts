// Joins the changes of a program that creates, overwrites or deletes one key per request.
//
// A burst is an unbroken sequence of such changes under one directory. Any other change there ends it, so the command
// that reverts its range in that directory reverts nothing else.

import { coversPath, isQueueItem } from "@kv/server/internal/history";
import { onOneLine } from "../../io/escape.ts";
import { isWithin, parentOf, parentsOf } from "../../tree/key-path.ts";
import { effectsOf, joinChanges, soleVerbOf } from "./candidate.ts";
import type { Verb } from "./candidate.ts";
import type { ClusterSources } from "../sources/from-cluster.ts";
import { isHeartbeat, REPEATED_KEYS_MAX } from "./recent-changes.ts";
import type { RecentChange, RecentChanges } from "./recent-changes.ts";

const CHANGES_MIN = 5;
const PAUSE_MAX_MS = 2_000;

/** Unrelated programs share these directories, so a burst in one has only its direct children. */
const TOP_DIRECTORIES = new Set(["", "/~relative"]);

/** If changes alternate between at most this many subdirectories, each probably has its own program. */
const CONCURRENT_MAX = 3;

/** A line of the list. A burst has the directory to which its command is limited. */
export type ListedChange = RecentChange & { readonly directory?: string };

interface Sequence {
  readonly directory: string;
  readonly verb: Verb;
  /** Oldest first. */
  readonly parts: RecentChange[];
}

/** Returns the changes, newest first, with each burst as one. */
export function joinBursts(
  { changes, start, startMs }: Pick<RecentChanges, "changes" | "start" | "startMs">,
  { root, hasMoves, writable }: Pick<ClusterSources, "root" | "hasMoves" | "writable">,
): ListedChange[] {
  const canBeNamed = (directory: string): boolean =>
    isWithin(directory, root.key) &&
    coversPath(writable, { key: directory || "/", recursive: true }) &&
    onOneLine(directory).toWellFormed() === directory;
  const known = changes.filter(({ revision }) => revision.index > start);
  const mayBeCutOff = (directory: string, { unixMs, revision }: RecentChange): boolean =>
    start > 0 &&
    (unixMs ?? 0) - (startMs ?? 0) <= PAUSE_MAX_MS &&
    !known.some(
      (one) =>
        one.revision.index < revision.index && effectsOf(one).some(([key]) => isWithin(key, directory)),
    );
  const ranked = sequencesOf(known)
    .filter(({ directory }) => canBeNamed(directory))
    .map((sequence) => ({ ...sequence, rank: alternates(sequence) ? 0 : sequence.parts.length }))
    .toSorted((a, b) => b.rank - a.rank || b.directory.length - a.directory.length);

  const single = new Set(changes);
  const bursts: ListedChange[] = [];
  for (const { directory, parts } of ranked) {
    if (!parts.every((part) => single.has(part))) continue;
    for (const part of parts) single.delete(part);
    const joined = joinChanges(parts, directory, hasMoves);
    const weight = parts.reduce((sum, part) => sum + part.weight, 0);
    const size = effectsOf(joined).length;
    const revision = { ...joined.revision, isPartial: mayBeCutOff(directory, parts[0]!) };
    bursts.push({
      ...joined,
      revision,
      directory,
      size,
      weight,
      writeCount: 1,
      previousIndex: 0,
      lease: undefined,
    });
  }
  return [...single, ...bursts].toSorted((a, b) => b.revision.index - a.revision.index);
}

/** Returns the long enough sequences of every directory. A change can be in one for each of its ancestors. */
function sequencesOf(changes: readonly RecentChange[]): Sequence[] {
  const sequences: Sequence[] = [];
  const open = new Map<string, Sequence>();
  /** The last index of the latest other change in each directory. The steps of a run span other clients' writes. */
  const busyUntil = new Map<string, number>();
  for (const change of changes.toSorted((a, b) => a.revision.undoIndex - b.revision.undoIndex)) {
    const { revision, lacking } = change;
    if (lacking !== undefined) open.clear();
    const keys = effectsOf(change).map(([key]) => key);
    const isStep =
      change.size <= REPEATED_KEYS_MAX && revision.runDirectory === undefined && !isHeartbeat(change);
    const verb = isStep && revision.hiddenCount === 0 && !keys.some(isQueueItem) ? soleVerbOf(change) : null;
    for (const directory of new Set(keys.flatMap((key) => ["", ...parentsOf(key), key]))) {
      const isInside = (key: string): boolean =>
        TOP_DIRECTORIES.has(directory) ? parentOf(key) === directory : isWithin(parentOf(key), directory);
      const busyIndex = busyUntil.get(directory) ?? 0;
      if (verb === null || !keys.every(isInside) || revision.index < busyIndex) {
        open.delete(directory);
        if (revision.runDirectory !== undefined)
          busyUntil.set(directory, Math.max(busyIndex, revision.index));
        continue;
      }
      let sequence = open.get(directory);
      if (sequence?.verb !== verb || !continues(sequence, change))
        open.set(directory, (sequence = { directory, verb, parts: [] }));
      if (sequence.parts.push(change) === CHANGES_MIN) sequences.push(sequence);
    }
  }
  return sequences;
}

/** A change stands for the earlier writes of its keys, which the range must not include. */
function continues({ parts }: Sequence, { unixMs, previousIndex }: RecentChange): boolean {
  const lastMs = parts.at(-1)!.unixMs;
  const pauseMs = unixMs === null || lastMs === null ? 0 : unixMs - lastMs;
  return pauseMs <= PAUSE_MAX_MS && previousIndex < parts[0]!.revision.index;
}

function alternates({ directory, parts }: Sequence): boolean {
  const names = parts.map((part) => effectsOf(part)[0]![0].slice(directory.length).split("/", 2)[1]);
  const { size } = new Set(names);
  return size <= CONCURRENT_MAX && names.filter((name, at) => name !== names[at - 1]).length > 2 * size;
}
