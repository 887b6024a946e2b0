// Plans an undo: a pure function from a change and the present state to the writes, and to the keys that are left
// alone. It decides by key, and translates the result to paths once.

import type { Node } from "@kv/client";
import { isQueueItem } from "@kv/server/internal/history";
import { planChanges } from "../../apply/plan.ts";
import type { Change, LeasedEntry } from "../../apply/plan.ts";
import { isWithin, parentsOf } from "../../tree/key-path.ts";
import type { Chosen, LaterWrite } from "./candidate.ts";
import { homeWithin, planWithMoves } from "../moves.ts";
import { fileOf, hasFile, isRoutine, isSameVersion } from "../net-changes.ts";
import type { NetChange } from "../net-changes.ts";
import { inExportOrder, versionOf } from "../past.ts";
import type { Version } from "../past.ts";
import { undoObstacle } from "../undo-cases.ts";
import type { UndoObstacle } from "../undo-cases.ts";

/** Why a key is left alone. */
export type SkipReason = UndoObstacle | "written" | "routine" | "directory-ttl";

/** A change, and what is known about its keys besides their present state. All keys are absolute. */
export interface UndoInput {
  readonly root: string;
  /** The root or an ancestor. The live nodes and the writes are relative to it. */
  readonly directory: string;
  readonly hasMoves: boolean;
  readonly changes: ReadonlyMap<string, NetChange>;
  /** The last index before the change. */
  readonly undoIndex: number;
  /** What the history, or a failed write, has shown about a key. */
  readonly known: ReadonlyMap<string, SkipReason>;
  readonly liveLeases: ReadonlySet<string>;
  readonly includesQueues: boolean;
  /** Whether to revert the registrations and heartbeats that are part of the change. */
  readonly includesRoutine: boolean;
  /** The cluster's clock. */
  readonly nowMs: number;
}

export interface UndoPlan {
  readonly writes: Change[];
  readonly skipped: ReadonlyMap<string, SkipReason>;
}

type Live = ReadonlyMap<string, Node>;

/** The present state by key. At feature level 3, a key can be both a file and a directory. */
interface Present {
  readonly files: ReadonlyMap<string, Version>;
  readonly directories: ReadonlyMap<string, Version>;
}

/** Returns the writes that revert the change. Once they are applied, it returns no more. */
export function planUndo(input: UndoInput, live: Live): UndoPlan {
  const present = { files: new Map<string, Version>(), directories: new Map<string, Version>() };
  for (const node of live.values())
    if (node.dir) present.directories.set(node.key, versionOf(node));
    else present.files.set(keyOfFile(input, node.key), versionOf(node));

  const targets = new Map<string, Version | null>();
  const skipped = new Map<string, SkipReason>();
  for (const [key, change] of input.changes) {
    const decision = decide(input, present, key, change);
    if (decision === "revert") targets.set(key, change.before);
    else if (decision !== "done") skipped.set(key, decision);
  }
  for (const key of blockedKeys(input, present, targets)) {
    targets.delete(key);
    skipped.set(key, "written");
  }
  return { writes: writesOf(input, live, present, targets), skipped };
}

/** Returns the keys that the history after the change rules out, whatever their present state. */
export function knownReasons({ changes, revision, laterWrites, reader }: Chosen): Map<string, SkipReason> {
  const known = new Map<string, SkipReason>();
  for (const key of changes.keys()) {
    if (laterWrites.get(key)?.mayBeUndo === false) known.set(key, "written");
    if (reader.hasExpiredSince(key, revision.index)) known.set(key, "directory-ttl");
  }
  return known;
}

/** Returns the key of the file at a path. */
export function keyOfFile({ root, hasMoves }: Pick<UndoInput, "root" | "hasMoves">, path: string): string {
  return hasMoves && isWithin(path, root) ? homeWithin(path, root) : path;
}

/** Returns the change that writes again what an undo has reverted after the index `start`. */
export function redoOf(
  changes: ReadonlyMap<string, NetChange>,
  laterWrites: ReadonlyMap<string, LaterWrite>,
  start: number,
): Map<string, NetChange> {
  const filled = new Set([...changes].flatMap(([key, { after }]) => (after ? parentsOf(key) : [])));
  const undone = [...changes].filter(([key]) => (laterWrites.get(key)?.index ?? 0) > start);
  const directory = { value: null, expires: false };
  return new Map(
    undone.map(([key, { before, after }]) => [
      key,
      { before: after ?? (filled.has(key) ? directory : null), after: before },
    ]),
  );
}

function decide(
  input: UndoInput,
  present: Present,
  key: string,
  change: NetChange,
): SkipReason | "revert" | "done" {
  const { before, after } = change;
  const file = present.files.get(key) ?? null;
  const directory = present.directories.get(key) ?? null;
  const isOfDirectory = before?.value === null || (before === null && after?.value === null);
  const isFileDone = isSameVersion(file, fileOf(before)) || !hasFile(change);
  if (isSameVersion(before, after) || (isFileDone && (!isOfDirectory || isSameVersion(directory, before))))
    return "done";

  if (before?.value === null && after?.value === null) return "directory-ttl";
  if ([...parentsOf(key), key].some((path) => present.directories.get(path)?.expires === true))
    return "directory-ttl";
  // The key may have expired, or an interrupted undo may have deleted it to make way for a directory.
  const isGone = file === null && (after?.expires === true || isOfDirectory);
  if (!isGone && !isSameVersion(file, fileOf(after))) return "written";
  const facts = {
    isQueueItem: !input.includesQueues && isQueueItem(key),
    isLeaseAlive: input.liveLeases.has(before?.lease ?? ""),
    nowMs: input.nowMs,
  };
  const reason = input.known.get(key) ?? undoObstacle(file, before, facts);
  return reason ?? (isRoutine(change) && !input.includesRoutine ? "routine" : "revert");
}

/** Returns the targets whose path a remaining file blocks, from above or from below. */
function blockedKeys(
  { hasMoves }: UndoInput,
  { files }: Present,
  targets: ReadonlyMap<string, Version | null>,
): string[] {
  // A file with a TTL does not move, because the client that refreshes it would lose its key.
  const fixed = [...files].filter(
    ([key, { expiresAtMs }]) => !targets.has(key) && (!hasMoves || expiresAtMs !== undefined),
  );
  const above = new Set(fixed.map(([key]) => key));
  const occupied = new Set(hasMoves ? [] : fixed.flatMap(([key]) => parentsOf(key)));
  return [...targets].flatMap(([key, target]) => {
    if (target === null) return [];
    return parentsOf(key).some((path) => above.has(path)) || (target.value !== null && occupied.has(key))
      ? key
      : [];
  });
}

function writesOf(
  input: UndoInput,
  live: Live,
  present: Present,
  targets: ReadonlyMap<string, Version | null>,
): Change[] {
  const { root, directory, changes, undoIndex, nowMs } = input;
  const values = new Map<string, string | null>();
  for (const [key, target] of targets) {
    if (target === null || key === directory) continue;
    for (const parent of parentsOf(key.slice(directory.length)))
      if (!values.has(parent) && fileOf(targets.get(directory + parent)) === null) values.set(parent, null);
    values.set(key.slice(directory.length), target.value);
  }
  // The creation of a parent directory has no event.
  const newParents = new Set(
    [...changes].flatMap(([key, { before }]) => (before === null ? parentsOf(key) : [])),
  );
  const keeps = ({ key, dir, createdIndex, expiration }: Node): boolean => {
    if (!isWithin(key, root)) return true;
    if (!dir) return !targets.has(keyOfFile(input, key));
    if (expiration !== null || changes.get(key)?.before?.value === null) return true;
    if (!input.hasMoves && parentsOf(key).some((path) => fileOf(targets.get(path)) !== null)) return false;
    return !targets.has(key) && !(newParents.has(key) && createdIndex > undoIndex);
  };
  const entryOf = (path: string, value: string | null): LeasedEntry => {
    const key = keyOfFile(input, directory + path);
    const { lease, expiresAtMs }: Partial<Version> = (value === null ? null : targets.get(key)) ?? {};
    if (expiresAtMs === undefined) return { key: path, value, ttl: null, lease };
    // If the key still has a TTL, it keeps that one, because the client that refreshes it relies on it.
    const leftMs = (present.files.get(key)?.expiresAtMs ?? expiresAtMs) - nowMs;
    return { key: path, value, ttl: Math.max(1, Math.ceil(leftMs / 1_000)) };
  };
  const plan = (nodes: Live, placed: ReadonlyMap<string, string | null>): Change[] =>
    planChanges(nodes, new Map(Array.from(placed, ([path, value]) => [path, entryOf(path, value)])), {
      prune: true,
      prunesEmpty: true,
      isExact: true,
      keeps: (path) => keeps(nodes.get(path)!),
    });
  if (!input.hasMoves) return plan(live, inExportOrder(values));
  const files = new Set([...changes].flatMap(([key, { before }]) => (fileOf(before) === null ? [] : key)));
  return planWithMoves(live, values, { directory, keeps, files }, plan);
}
