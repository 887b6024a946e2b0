// Finds the revision that `undo` reverts: the last one that changed a key which a rollback would not leave alone,
// or the one that `--change` names.

import type { Node } from "@kv/client";
import { homeOf } from "@kv/store/internal";
import { onOneLine } from "../io/escape.ts";
import { isHidden, parentsOf } from "../tree/key-path.ts";
import type { Collector } from "./from-cluster.ts";
import { isRestorable, netChanges } from "./left-alone.ts";
import type { NetChange } from "./left-alone.ts";
import { homeWithin, joinMoves } from "./moves.ts";
import type { Revision } from "./past.ts";
import { isSingleStep } from "./revisions.ts";

/** A later revision can disqualify a candidate, so a few are kept. */
const CANDIDATES_MAX = 64;

export interface Candidate {
  readonly revision: Revision;
  readonly unixMs: number | null;
  /** By absolute key. */
  readonly changes: ReadonlyMap<string, NetChange>;
  /** A removed directory whose contents the source lacks. */
  readonly lacking: string | undefined;
}

/** Visits a history, and keeps its last change. */
export class LastChange implements Collector {
  /** For a named change: the last later write of each key, and whether an undo may have made it. */
  readonly laterWrites: Map<string, { readonly index: number; readonly isOfRun: boolean }> = new Map();
  readonly #index: number | undefined;
  readonly #root: string;
  readonly #hasMoves: boolean;
  readonly #expiringNow: ReadonlySet<string>;
  #start = 0;
  #candidates: Candidate[] = [];
  /** The index of the last revision that removed an expiring directory, or made an expiring key permanent. */
  readonly #expiredAt = new Map<string, number>();

  /** `expiring` has the nodes that now have a TTL or lease. `index` names a change by any of its writes. */
  constructor(root: string, expiring: readonly Node[], index: number | undefined, hasMoves: boolean) {
    this.#hasMoves = hasMoves;
    this.#index = index;
    this.#root = root;
    this.#expiringNow = new Set(
      expiring.map(({ key, dir, lease }) =>
        this.#markOf(key, !dir && (lease !== undefined || key !== homeOf(key))),
      ),
    );
  }

  /** The last change, even if the source lacks a part of it. */
  get found(): Candidate | undefined {
    return this.#candidates.findLast((candidate) => this.#counts(candidate));
  }

  readonly onStart = (index: number): void => {
    this.#start = index;
    this.#candidates = [];
    this.#expiredAt.clear();
  };

  readonly onRevision = (revision: Revision, unixMs: number | null): void => {
    const net = netChanges(revision, this.#root);
    const changes = this.#hasMoves ? joinMoves(net, this.#root) : net;
    for (const [key, { before, after }] of this.#candidates.length === 0 ? [] : changes)
      if (before?.expires === true && (before.value === null || after?.expires === false))
        this.#expiredAt.set(this.#markOf(key, before.value !== null), revision.index);
    // A removed directory may be above the root.
    for (const { key, before, removal } of revision.changes)
      if (removal !== undefined && before?.expires === true) this.#expiredAt.set(key, revision.index);
    const lacking = revision.changes.find(
      ({ removal, before }) => removal?.contents === null && !before?.expires,
    )?.key;
    const candidate = { revision, unixMs, changes, lacking };
    if (this.#index !== undefined && this.#candidates.length > 0) {
      const isOfRun = revision.runDirectory !== undefined || isSingleStep(revision, "files");
      // A run is visited after the writes that other clients made between its steps.
      const indexes = new Map(revision.changes.map(({ key, index }) => [key, index]));
      for (const [key, { before, after }] of changes) {
        const index = indexes.get(key) ?? revision.index;
        if (this.#candidates[0]?.changes.has(key) !== true || before?.value === after?.value) continue;
        if (index > (this.laterWrites.get(key)?.index ?? 0)) this.laterWrites.set(key, { index, isOfRun });
      }
    }
    if (!this.#counts(candidate)) return;
    if (this.#candidates.push(candidate) > CANDIDATES_MAX)
      this.#start = this.#candidates.shift()!.revision.index;
  };

  readonly shortfall = (): string | null => {
    const { found } = this;
    const root = onOneLine(this.#root || "/");
    if (found === undefined)
      return this.#start === 0 || this.#start < (this.#index ?? 0)
        ? null
        : `the history starts after index ${this.#start}, and has no change of ${root} to undo`;
    if (found.revision.isPartial) return `the change of ${root} began before the history starts`;
    if (found.lacking === undefined) return null;
    return `the change log lacks the contents of ${onOneLine(found.lacking)}, which was deleted at index ${found.revision.index}`;
  };

  /** Reports whether `undo` would revert a candidate's change of a key. */
  isUndone({ revision }: Candidate, key: string, change: NetChange): boolean {
    const { before, after } = change;
    if (!isRestorable(key, change)) return false;
    if (before !== null && after !== null && before.value === after.value && !after.expires) return false;
    return [...parentsOf(key), key, `${key}/`].every(
      (path) => !this.#expiringNow.has(path) && (this.#expiredAt.get(path) ?? 0) <= revision.index,
    );
  }

  /** Reports whether a key now has a TTL or lease. */
  isExpiring(key: string): boolean {
    return this.#expiringNow.has(key) || this.#expiringNow.has(`${key}/`);
  }

  /** A file that can move does not expire the keys below its path. A trailing slash keeps it from matching a parent. */
  #markOf(key: string, canMove: boolean): string {
    return this.#hasMoves && canMove ? `${homeWithin(key, this.#root)}/` : key;
  }

  #counts(candidate: Candidate): boolean {
    if (this.#index !== undefined)
      return [candidate.revision, ...candidate.revision.changes].some(({ index }) => index === this.#index);
    if (candidate.lacking !== undefined) return true;
    for (const [key, change] of candidate.changes)
      if (!isHidden(key.slice(this.#root.length)) && this.isUndone(candidate, key, change)) return true;
    return false;
  }
}
