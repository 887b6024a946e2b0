// The types that all sources of history share.

import type { Node } from "@kv/client";
import { claimedItem, isLockKey } from "@kv/server/internal/history";
import { compareText } from "@kv/shared/byte-strings";
import type { NodeExtern } from "@kv/store";
import { parentsOf } from "../tree/key-path.ts";
import type { Entry } from "../dump/format.ts";
import { ExitCode } from "../errors/exit-codes.ts";
import { failure, KvctlError } from "../errors/kvctl-error.ts";
import type { Lifetime } from "./undo-cases.ts";

/** The content of a key at one time. */
export interface Version extends Lifetime {
  /** Null for a directory. */
  readonly value: string | null;
}

/** One applied write or expiration. A version is null if the key did not exist. */
export interface KeyChange {
  readonly index: number;
  readonly action: string;
  /** The absolute key. */
  readonly key: string;
  readonly before: Version | null;
  readonly after: Version | null;
  /** Set if the change removed a directory. */
  readonly removal?: Removal;
}

/** What went with a removed directory. */
export interface Removal {
  readonly createdIndex: number;
  /** The descendants within the subtree by absolute key, parents first, or null if the source lacks them. */
  readonly contents: ReadonlyMap<string, Version> | null;
}

/** The changes that one write, transaction, ended lease or run of `apply` made to a subtree. */
export interface Revision {
  /** The store index after the revision. */
  readonly index: number;
  /** The last store index at which the subtree had none of the changes. */
  readonly undoIndex: number;
  readonly changes: readonly KeyChange[];
  /** The number of changes of hidden keys that `changes` omits. */
  readonly hiddenCount: number;
  /** Whether the revision is a run that began before the history starts. */
  readonly isPartial: boolean;
  /** Whether one of its transactions also wrote keys outside the subtree. */
  readonly isShared?: boolean;
  /** The directory of the run, if the revision is one. */
  readonly runDirectory?: string | undefined;
}

/** Receives a history, oldest revision first. */
export interface HistoryVisitor {
  /** Whether to visit the revisions that have only a `hiddenCount`. Default: false. */
  readonly wantsUnnamed?: boolean;
  /** Whether to omit the changes of kvctl's marks. Default: false. */
  readonly omitsMarks?: boolean;
  /** Called first, and after each gap: all changes after this store index follow. */
  readonly onStart: (index: number) => void;
  /** `unixMs` is null if the time is unknown. */
  readonly onRevision: (revision: Revision, unixMs: number | null) => void;
}

/** The keys that a command reads. */
export interface Subtree {
  /** A clean key without a trailing slash: "" for the root. */
  readonly root: string;
  /** Whether to omit the keys that the user may not read, instead of failing. Default: false. */
  readonly isFiltered?: boolean;
  /** Whether the command only compares values, so that binary ones can stay in base64. Default: false. */
  readonly onlyCompares?: boolean;
}

/** A subtree at a past store index. */
export interface PastState {
  readonly index: number;
  /** The cluster of the files that were read, or null for a server. */
  readonly clusterId: string | null;
  /** The nodes by relative key, in the order of an export. Empty if the subtree did not exist. */
  readonly nodes: ReadonlyMap<string, Version>;
  /** Whether `nodes` has all hidden keys except kvctl's marks. Otherwise it has none. */
  readonly hasHidden: boolean;
}

/** A source cannot establish what was requested, but another one may. */
export class OutOfReach extends KvctlError {
  readonly reason: string;

  /** `advice` applies if the user has chosen the source. */
  constructor(reason: string, advice: string = "", cause?: unknown) {
    const message = `Error:  ${reason}${advice === "" ? "" : `; ${advice}`}`;
    super("E_COMMAND", message, { exitCode: ExitCode.ServerError, cause });
    this.reason = reason;
  }
}

/** Returns the content of a node from a server or from a replay. */
export function versionOf(node: Node | NodeExtern): Version {
  const { key, dir, expiration, lease } = node;
  const value = dir ? null : (node.value ?? "");
  if (expiration === null && lease === undefined) return { value, expires: false };
  const isOwned = isLockKey(node) || claimedItem(key, value) !== null;
  if (expiration === null) return { value, expires: true, isOwned, lease };
  const expiresAtMs =
    typeof expiration === "string" ? Date.parse(expiration) : Number(expiration / 1_000_000n);
  return { value, expires: true, isOwned, expiresAtMs };
}

/** Sorts by key and depth first, by making the separator the lowest character. */
export function inExportOrder<T>(entries: Iterable<readonly [string, T]>): Map<string, T> {
  const sorted = Array.from(entries, (entry) => ({ entry, order: entry[0].replaceAll("/", "\0") })).toSorted(
    (a, b) => compareText(a.order, b.order),
  );
  return new Map(sorted.map(({ entry }) => entry));
}

export function isRemoval(action: string): boolean {
  return action === "delete" || action === "compareAndDelete" || action === "expire";
}

/** Reports whether a relative key or one of its directories had a TTL or a lease. */
export function wasExpiring(nodes: PastState["nodes"], key: string): boolean {
  return ["", ...parentsOf(key), key].some((path) => nodes.get(path)?.expires === true);
}

/** Returns the entries that may be restored. The owner of an expiring key may be gone. */
export function permanentEntries({ nodes }: PastState): Entry[] {
  return [...nodes]
    .filter(([key]) => !wasExpiring(nodes, key))
    .map(([key, { value }]) => ({ key, value, ttl: null }));
}

/** @throws {KvctlError} if `index` would show part of a revision, which no client has ever seen */
export function checkNotInside(revision: Pick<Revision, "index" | "undoIndex">, index: number): void {
  if (index <= revision.undoIndex || index >= revision.index) return;
  throw failure(
    `index ${index} is inside a transaction; use ${revision.undoIndex} for the state before it, or ${revision.index} for the state after it`,
  );
}
