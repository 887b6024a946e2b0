// Checks that several data directories belong to one cluster and are consistent. The same entries produce
// identical keys, so the stores are compared at the highest index that all have applied. Members that lag too
// far are skipped.

import { createHash } from "node:crypto";
import type { Store, WalkedNode } from "@kv/store";
import { formatTimestamp } from "@kv/store/internal";
import { pluralize } from "../io/pluralize.ts";
import { readMember } from "./read-member.ts";
import type { MemberPaths } from "./locate.ts";
import type { Report } from "./report.ts";

/** The maximum number of differing keys to list. */
const KEYS_NAMED = 10;

/** The result of comparing several directories. */
export interface Comparison {
  readonly fits: boolean;
  /** The reasons why the directories cannot belong to one cluster. */
  readonly reasons: readonly string[];
  /** The raft index at which the keys were compared, or null if no two directories share one. */
  readonly raftIndex: number | null;
  /** The first compared directory and those that match it. */
  readonly equal: readonly string[];
  /** The directories that differ from the first, each with a sample of the differing store paths. */
  readonly different: readonly { readonly directory: string; readonly paths: readonly string[] }[];
  /** The number of committed entries by which each lagging member trails. */
  readonly behind: readonly { readonly directory: string; readonly entryCount: number }[];
}

interface Member {
  readonly place: MemberPaths;
  readonly report: Report;
}

/** Compares the members. Rereads their files, keeping at most two stores in memory. */
export async function compare(members: readonly Member[]): Promise<Comparison> {
  const reasons = mismatches(members);
  const none = { raftIndex: null, equal: [], different: [], behind: [] };
  const applied = members.map(({ report }) => report.keys.raftIndex);
  if (reasons.length > 0 || members.length < 2) return { fits: reasons.length === 0, reasons, ...none };
  const last = Math.max(...applied);
  const behind = members
    .map(({ place, report }) => ({ directory: place.directory, entryCount: last - report.keys.raftIndex }))
    .filter(({ entryCount }) => entryCount > 0);
  const near = comparableMembers(members);
  if (near.length < 2) return { fits: true, reasons, ...none, behind };

  const raftIndex = Math.min(...near.map(({ report }) => report.keys.raftIndex));
  const digests: string[] = [];
  for (const member of near) digests.push((await digestAt(member, raftIndex)) ?? "");
  // A running server may have purged the files for that index.
  if (digests.includes("")) return { fits: true, reasons, ...none, behind };
  const equal: string[] = [];
  const different: { directory: string; paths: readonly string[] }[] = [];
  for (const [i, member] of near.entries()) {
    const { directory } = member.place;
    if (digests[i] === digests[0]) equal.push(directory);
    else different.push({ directory, paths: await differences(near[0]!, member, raftIndex) });
  }
  return { fits: different.length === 0, reasons, raftIndex, equal, different, behind };
}

/** Formats a comparison as text. `keys` names what was compared. */
export function comparisonLines(
  { reasons, raftIndex, equal, different, behind }: Comparison,
  keys: string = "keys",
): readonly string[] {
  if (reasons.length > 0) return reasons;
  const compared = [...equal, ...different.map(({ directory }) => directory)];
  return [
    ...behind.map(({ directory, entryCount }) => {
      const tooFar = raftIndex === null || compared.includes(directory) ? "" : ", too far to compare";
      return `${directory} is ${pluralize(entryCount, "committed entry", "committed entries")} behind${tooFar}`;
    }),
    ...(raftIndex === null
      ? ["the keys cannot be compared: the directories have no raft index in common"]
      : []),
    ...(equal.length > 1 ? [`same ${keys} at entry ${raftIndex}: ${equal.join(", ")}`] : []),
    ...different.map(({ directory, paths }) => {
      return `DIFFERENT at entry ${raftIndex}: ${directory} and ${equal[0]}, at ${paths.join(", ")}`;
    }),
  ];
}

function mismatches(members: readonly Member[]): readonly string[] {
  const reasons: string[] = [];
  const clusters = new Set(members.map(({ report }) => report.clusterId));
  if (clusters.size > 1) reasons.push(`DIFFERENT clusters: ${[...clusters].join(", ")}`);
  for (const { report } of members) {
    const duplicates = members.filter((other) => other.report.memberId === report.memberId);
    if (duplicates[0]?.report !== report || duplicates.length === 1) continue;
    const directories = duplicates.map(({ place }) => place.directory).join(", ");
    reasons.push(`SAME member ${report.memberId}: ${directories}; start at most one of them`);
  }
  return reasons;
}

/**
 * Returns the members that have reached the newest snapshot of any member. Comparing at an older index would
 * miss a difference that exists only in a snapshot, since replaying the WAL gives the same keys everywhere.
 */
function comparableMembers(members: readonly Member[]): readonly Member[] {
  const newest = members.map(
    ({ report }) => report.snapshots.find(({ problem }) => problem === null)?.index ?? 0,
  );
  return members.filter(({ report }) => report.keys.raftIndex >= Math.max(...newest));
}

/** Hashes the store at `raftIndex`. Returns null if that state cannot be reconstructed. */
async function digestAt({ place }: Member, raftIndex: number): Promise<string | null> {
  const { state } = await readMember(place, raftIndex);
  if (state.index !== raftIndex) return null;
  const hash = createHash("sha1");
  for (const node of state.store.walk("/")) hash.update(`${textOf(node, state.store)}\n`);
  return hash.digest("hex");
}

async function differences(one: Member, other: Member, raftIndex: number): Promise<readonly string[]> {
  const stores = [];
  for (const { place } of [one, other]) stores.push((await readMember(place, raftIndex)).state.store);
  const paths: string[] = [];
  for (const path of differentPaths(stores[0]!, stores[1]!)) {
    if (paths.length === KEYS_NAMED) return [...paths, "…"];
    paths.push(path);
  }
  return paths;
}

/** Yields the paths that exist in only one store or differ between them. */
function* differentPaths(left: Store, right: Store): Generator<string, void, void> {
  const known = new Map([...left.walk("/")].map((node) => [node.path, textOf(node, left)]));
  for (const node of right.walk("/")) {
    if (known.get(node.path) !== textOf(node, right)) yield node.path;
    known.delete(node.path);
  }
  yield* known.keys();
}

function textOf({ path, value, expiration, createdIndex, modifiedIndex }: WalkedNode, store: Store): string {
  const until = expiration === null ? null : formatTimestamp(expiration);
  return JSON.stringify([
    path,
    value,
    until,
    createdIndex,
    modifiedIndex,
    store.peekNode(path)?.lease ?? null,
  ]);
}
