// Whether several directories are those of members of one cluster that agree: the same entries give the same keys,
// byte for byte, so the states are compared at the newest entry that all of them have. Who is too far behind is left out.

import { createHash } from "node:crypto";
import type { Store, WalkedNode } from "@kv/store";
import { formatTimestamp } from "@kv/store";
import { counted } from "./counted.ts";
import { readMember } from "./read-member.ts";
import type { MemberPlace } from "./place.ts";
import type { Report } from "./report.ts";

/** Keys that differ are named up to this number. */
const KEYS_NAMED = 10;

/** What `data inspect` says about several directories. */
export interface Comparison {
  readonly fits: boolean;
  /** Why they are not those of one cluster. */
  readonly reasons: readonly string[];
  /** The entry at which the keys were compared; null when there was none that two have. */
  readonly raftIndex: number | null;
  /** Directories whose keys are those of the first one, which is among them. */
  readonly equal: readonly string[];
  /** The others, with paths of the store that differ from the first one's, not all of them. */
  readonly different: readonly { readonly directory: string; readonly paths: readonly string[] }[];
  /** Committed entries that a member lacks and another has. */
  readonly behind: readonly { readonly directory: string; readonly entryCount: number }[];
}

interface Member {
  readonly place: MemberPlace;
  readonly report: Report;
}

/** Reads the members once more, one or two at a time. */
export async function compare(members: readonly Member[]): Promise<Comparison> {
  const reasons = strangers(members);
  const none = { raftIndex: null, equal: [], different: [], behind: [] };
  const applied = members.map(({ report }) => report.keys.raftIndex);
  if (reasons.length > 0 || members.length < 2) return { fits: reasons.length === 0, reasons, ...none };
  const last = Math.max(...applied);
  const behind = members
    .map(({ place, report }) => ({ directory: place.directory, entryCount: last - report.keys.raftIndex }))
    .filter(({ entryCount }) => entryCount > 0);
  const near = nearOnes(members);
  if (near.length < 2) return { fits: true, reasons, ...none, behind };

  const raftIndex = Math.min(...near.map(({ report }) => report.keys.raftIndex));
  const digests: string[] = [];
  for (const member of near) digests.push((await digestAt(member, raftIndex)) ?? "");
  // A server that runs may have gone on from there.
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

/** The comparison for people. */
export function comparisonLines({
  reasons,
  raftIndex,
  equal,
  different,
  behind,
}: Comparison): readonly string[] {
  if (reasons.length > 0) return reasons;
  const compared = [...equal, ...different.map(({ directory }) => directory)];
  return [
    ...behind.map(({ directory, entryCount }) => {
      const tooFar = raftIndex === null || compared.includes(directory) ? "" : ", too far to be compared";
      return `${directory} is ${counted(entryCount, "committed entry", "committed entries")} behind${tooFar}`;
    }),
    ...(raftIndex === null
      ? ["the keys cannot be compared: there is no entry that all of them can be taken back to"]
      : []),
    ...(equal.length > 1 ? [`same keys at entry ${raftIndex}: ${equal.join(", ")}`] : []),
    ...different.map(({ directory, paths }) => {
      return `DIFFERENT at entry ${raftIndex}: ${directory} and ${equal[0]}, at ${paths.join(", ")}`;
    }),
  ];
}

function strangers(members: readonly Member[]): readonly string[] {
  const reasons: string[] = [];
  const clusters = new Set(members.map(({ report }) => report.clusterId));
  if (clusters.size > 1) reasons.push(`DIFFERENT clusters: ${[...clusters].join(", ")}`);
  for (const { report } of members) {
    const twins = members.filter((other) => other.report.memberId === report.memberId);
    if (twins[0]?.report !== report || twins.length === 1) continue;
    const directories = twins.map(({ place }) => place.directory).join(", ");
    reasons.push(`SAME member ${report.memberId}: ${directories}; at most one of them may be started`);
  }
  return reasons;
}

/**
 * Those that have come as far as the newest snapshot of all. An older one would not do: a difference may be in the snapshots alone, and
 * the log gives the same keys everywhere.
 */
function nearOnes(members: readonly Member[]): readonly Member[] {
  const newest = members.map(
    ({ report }) => report.snapshots.find(({ problem }) => problem === null)?.index ?? 0,
  );
  return members.filter(({ report }) => report.keys.raftIndex >= Math.max(...newest));
}

/** Null when the state cannot be taken back to that entry. */
async function digestAt({ place }: Member, raftIndex: number): Promise<string | null> {
  const { state } = await readMember(place, raftIndex);
  if (state.index !== raftIndex) return null;
  const hash = createHash("sha1");
  for (const node of state.store.walk("/")) hash.update(`${textOf(node)}\n`);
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

/** Paths of nodes that only one of them has, or that are not the same in both. */
function* differentPaths(left: Store, right: Store): Generator<string, void, void> {
  const known = new Map([...left.walk("/")].map((node) => [node.path, textOf(node)]));
  for (const node of right.walk("/")) {
    if (known.get(node.path) !== textOf(node)) yield node.path;
    known.delete(node.path);
  }
  yield* known.keys();
}

function textOf({ path, value, expiration, createdIndex, modifiedIndex }: WalkedNode): string {
  const until = expiration === null ? null : formatTimestamp(expiration);
  return JSON.stringify([path, value, until, createdIndex, modifiedIndex]);
}
