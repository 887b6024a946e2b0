// Translates a revision from paths to keys, as a change that `undo` may revert.

import { isMarkKey } from "@kv/server/internal/history";
import { keyOfPath } from "@kv/store/internal";
import { onOneLine } from "../../io/escape.ts";
import { pluralize } from "../../io/pluralize.ts";
import { commonPath, isHidden, parentOf, parentsOf } from "../../tree/key-path.ts";
import type { ChangeName } from "./change-name.ts";
import { joinMoves } from "../moves.ts";
import { hasFile, isSameVersion, netChanges } from "../net-changes.ts";
import type { NetChange } from "../net-changes.ts";
import type { Revision } from "../past.ts";

/** One change, within the subtree that was read. */
export interface Candidate {
  readonly revision: Revision;
  readonly unixMs: number | null;
  /** By the absolute path that a key has unless it has moved. */
  readonly changes: ReadonlyMap<string, NetChange>;
  /** A removed directory whose contents the source lacks. */
  readonly lacking: string | undefined;
  /** Set if it is the net effect of a range of changes. */
  readonly range?: Exclude<ChangeName, number>;
}

export interface LaterWrite {
  readonly index: number;
  /** The history does not name the client, but an undo's writes are conditional or part of a run. */
  readonly mayBeUndo: boolean;
}

/** A change, and what the history shows after it. */
export interface Chosen extends Candidate {
  readonly reader: CandidateReader;
  readonly laterWrites: ReadonlyMap<string, LaterWrite>;
}

/** Translates the revisions of one history, in order. */
export class CandidateReader {
  /** Whether the history has the removal of a vacated directory, which is no change. */
  hasCleanUps = false;
  readonly #root: string;
  readonly #hasMoves: boolean;
  /** The directories that have lost a leased key or a lock's key. The server or a client removes them once they are empty. */
  readonly #vacated = new Set<string>();
  /** For each directory that was removed with a TTL, the index of the removal. */
  readonly #expiredAt = new Map<string, number>();

  constructor(root: string, hasMoves: boolean) {
    this.#root = root;
    this.#hasMoves = hasMoves;
  }

  read(revision: Revision, unixMs: number | null): Candidate {
    let lacking: string | undefined;
    const kept = revision.changes.filter(({ key, before, after, removal }) => {
      if (this.#hasMoves && before?.lease !== undefined && after === null)
        for (const parent of parentsOf(key)) this.#vacated.add(parent);
      if (before?.isOwned === true && after === null) this.#vacated.add(parentOf(key));
      if (removal === undefined) return true;
      const { contents } = removal;
      if (before?.expires === true) this.#expiredAt.set(key, revision.index);
      else if (contents === null) lacking ??= key;
      if (!this.#vacated.delete(key) || contents === null) return true;
      const hasFiles = [...contents].some(([path, { value }]) => value !== null && !isMarkKey(path));
      this.hasCleanUps ||= !hasFiles;
      return hasFiles;
    });
    const changes = netChanges({ changes: kept }, this.#root);
    for (const key of changes.keys()) if (isMarkKey(key)) changes.delete(key);
    if (this.#hasMoves) joinMoves(changes, this.#root);
    return { revision, unixMs, changes, lacking };
  }

  /** Reports whether a directory with a TTL has been removed above a key since `index`. */
  hasExpiredSince(key: string, index: number): boolean {
    return (
      this.#expiredAt.size > 0 && parentsOf(key).some((path) => (this.#expiredAt.get(path) ?? 0) > index)
    );
  }
}

/** Returns the net effect of several changes, oldest first, as one change. */
export function joinChanges(parts: readonly Candidate[], root: string, hasMoves: boolean): Candidate {
  const last = parts.at(-1)!;
  const revisions = parts.map(({ revision }) => revision);
  const revision: Revision = {
    index: last.revision.index,
    undoIndex: revisions.reduce((lowest, { undoIndex }) => Math.min(lowest, undoIndex), Infinity),
    // Other clients may have written between the steps of a run.
    changes: revisions.flatMap(({ changes }) => changes).toSorted((a, b) => a.index - b.index),
    hiddenCount: revisions.reduce((sum, { hiddenCount }) => sum + hiddenCount, 0),
    isPartial: revisions.some(({ isPartial }) => isPartial),
    isShared: revisions.some(({ isShared }) => isShared === true),
  };
  const indexes = parts.map(indexOf);
  const range = {
    first: indexes.reduce((a, b) => Math.min(a, b)),
    last: indexes.reduce((a, b) => Math.max(a, b)),
  };
  return { ...new CandidateReader(root, hasMoves).read(revision, last.unixMs), range };
}

/** Returns the value of `--change` for a change. */
export function nameOf(candidate: Candidate): ChangeName {
  return candidate.range ?? indexOf(candidate);
}

/** Returns the index by which `--change` names a change. That of a run would depend on who sees its hidden keys. */
export function indexOf({ revision }: Pick<Candidate, "revision">): number {
  if (revision.runDirectory === undefined) return revision.index;
  return (revision.changes.findLast(({ key }) => !isHidden(key)) ?? revision).index;
}

/** Returns what a source lacks to revert a change, or null. */
export function shortfallOf({ revision, lacking }: Candidate): string | null {
  if (revision.isPartial) return `the change at index ${revision.index} began before the history starts`;
  if (lacking === undefined) return null;
  return `the change log lacks the contents of ${onOneLine(lacking)}, which was deleted at index ${revision.index}`;
}

/** Returns the changes of files, or those of directories if no file has changed. */
export function effectsOf({ changes }: Candidate): [string, NetChange][] {
  const files: [string, NetChange][] = [];
  const directories: typeof files = [];
  for (const entry of changes)
    if (!isSameVersion(entry[1].before, entry[1].after))
      (hasFile(entry[1]) ? files : directories).push(entry);
  return files.length > 0 ? files : directories;
}

export function verbOf({ before, after }: NetChange): "created" | "changed" | "deleted" {
  if (after === null) return "deleted";
  return before === null ? "created" : "changed";
}

export type Verb = ReturnType<typeof verbOf>;

/** Returns what a change did to each of its keys, or null if that differs between them. */
export function soleVerbOf(candidate: Candidate): Verb | null {
  const verbs = new Set(effectsOf(candidate).map(([, change]) => verbOf(change)));
  return verbs.size === 1 ? [...verbs][0]! : null;
}

/** Describes a change, as in `deleted 182 keys under /registry`. */
export function summaryOf(candidate: Candidate): string {
  const { lacking, revision } = candidate;
  if (lacking !== undefined) return `deleted all keys under ${onOneLine(lacking)}`;
  const effects = effectsOf(candidate);
  if (effects.length === 0) return `changed ${pluralize(revision.hiddenCount, "hidden key")}`;
  const path = onOneLine(commonPath(effects.map(([key]) => key)) || "/");
  const count = `${revision.isPartial ? "at least " : ""}${pluralize(effects.length, "key")} under `;
  return `${soleVerbOf(candidate) ?? "changed"} ${effects.length === 1 ? "" : count}${path}`;
}

/** Reports whether a change has a v3 key that starts with `prefix`. */
export function hasPrefix(candidate: Candidate, prefix: string): boolean {
  const paths = effectsOf(candidate).map(([key]) => key);
  if (candidate.lacking !== undefined) paths.push(`${candidate.lacking}/~`);
  return paths.some((path) => keyOfPath(path)?.startsWith(prefix) === true);
}
