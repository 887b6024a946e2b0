// What a move refuses because something would be lost. Most of it follows from a second run: one side is old or cleared by then,
// and programs have gone on with the other.

import type { Difference, MovedNode, NodeMap, V3Picture } from "@kv/gateway/moving";
import { isMissingIn } from "./digests.ts";
import { INDEX_KEY } from "./index-key.ts";
import { failure, namesOf, unixNanos } from "./sides.ts";
import { asksForUsers } from "./users.ts";
import { isListed, KEYS_ROOT } from "./v2-tree.ts";
import type { V2Tree } from "./v2-tree.ts";

/** The two sides before a copy. */
export interface Both {
  readonly tree: V2Tree;
  readonly found: V3Picture;
}

const WHICH_COUNTS =
  "If programs use v3, the move is done; if they have stayed with v2, --overwrite copies that over it";

const SAVE = "'kvctl export --data-dir DIR --hidden KEY' saves a key that is text";

/** Whether clients of gateways have had the keys of a move to themselves. */
export function servesMoved({ isMoved, servesV2 }: V3Picture): boolean {
  return isMoved && !servesV2;
}

/** What gateways have written would be lost. */
export function refuseNewer(found: V3Picture): void {
  if (!servesMoved(found)) return;
  const { nodes, switchedAt } = found;
  const newer = [...nodes.values()].filter((node) => node.revision > switchedAt && node.isImplied !== true);
  if (newer.length === 0) return;
  const names = namesOf({ gone: newer, changed: [] });
  throw failure(`gateways serve v3 already, and ${names} came since. ${WHICH_COUNTS}`);
}

/** What they have removed would come back. `moved`: v3 at the switch; null: etcd has forgotten it. */
export function refuseRemoved(
  { changed }: Difference,
  { tree, found, moved }: Both & { readonly moved: NodeMap | null },
): void {
  if (!servesMoved(found)) return;
  const now = unixNanos();
  const mayHaveCome = (path: string): boolean => {
    if (moved === null) return !found.isListed || (isListed(path) && path.isWellFormed());
    const old = moved.get(path);
    if (old !== undefined) return old.expiration === null || old.expiration > now;
    // The last switch may have been one with `--from`, when it had gone already.
    const node = tree.nodes.get(path);
    const isNoted = found.v2Index !== null && found.v2Digests.length > 0;
    return isNoted && node !== undefined && isLastingFile(node) && isListed(path) && path.isWellFormed();
  };
  // A way back that has failed has written to v2, too, and v3 may have had that at any time.
  const mayBeOld = (path: string): boolean =>
    found.backFrom !== null || (!isWrittenSince(path, { tree, found }) && mayHaveCome(path));
  const removed = changed.filter(({ path }) => !found.nodes.has(path) && mayBeOld(path));
  if (removed.length === 0) return;
  const what = `${namesOf({ gone: removed, changed: [] })} ${moved === null || found.backFrom !== null ? "may have gone" : "went"} since`;
  throw failure(`gateways serve v3 already, and ${what}. ${WHICH_COUNTS}`);
}

/**
 * Values that v2 had at its move would replace those that v3 has got since, and that a move with `--from` makes look old. Digests
 * do not count here: an upgrade to 3.5 may have set a value of v2 back.
 */
export function refuseOlder({ changed }: Difference, { tree, found }: Both): void {
  if (!servesMoved(found) || found.v2Index === null || found.backFrom !== null) return;
  const older = changed.filter((node) => {
    const served = found.nodes.get(node.path)?.value ?? null;
    const isOther = isFileOfClients(node) && served !== null && served !== node.value;
    return isOther && !hasStayed(node, found) && !hasLaterIndex(node.path, { tree, found });
  });
  if (older.length === 0) return;
  const names = namesOf({ gone: [], changed: older });
  throw failure(`gateways serve v3 already, and may have newer values of ${names}. ${WHICH_COUNTS}`);
}

/** Programs have gone on with v2, as after a `to-v3` that was only a rehearsal. v2 keeps no old values. */
export function refuseWrittenToV2({ gone, changed }: Difference, both: Both): void {
  const what = lossOfV2([...gone, ...changed], both);
  if (what === null) return;
  throw failure(
    `nothing was copied: ${what}. If programs have stayed with v2, it is v3 that is old: do not go back. Else ${SAVE}, and --overwrite accepts the loss`,
  );
}

/** The same for who clears v2: a program that was forgotten would lose the only copy of what it has written. */
export function refuseToClear({ tree, found }: Both): void {
  const nodes = [...tree.nodes.values()];
  const written = lossOfV2(nodes, { tree, found });
  const reasons = written === null ? [] : [`${written}: let what writes them use a gateway; ${SAVE}`];
  const unlisted = nodes.filter((node) => isLastingFile(node) && hasStayed(node, found));
  if (unlisted.length > 0) {
    const names = namesOf({ gone: unlisted, changed: [] });
    const cure = "to-v2 and then to-v3, both with --data-dir, take along what no listing shows";
    reasons.push(`only v2 has the values of ${names}: ${cure}`);
  }
  if (reasons.length === 0) return;
  throw failure(`nothing was removed: ${reasons.join("; ")}. --discard accepts the loss`);
}

/** Whether the listing by which the keys have come could not show a value, and no client of a gateway has replaced it since. */
function hasStayed({ path, value }: MovedNode, found: V3Picture): boolean {
  if (!found.isListed || (isListed(path) && value?.isWellFormed() === true)) return false;
  const copy = found.nodes.get(path);
  return copy === undefined || (copy.revision <= found.switchedAt && copy.value !== value);
}

/** Names those of `nodes` that have a value in v2 which is newer than the move, and not in v3; null: none has. */
function lossOfV2(nodes: readonly MovedNode[], { tree, found }: Both): string | null {
  const { backFrom } = found;
  const isUnknown = found.v2Digests.length === 0 && tree.index < (found.v2Index ?? 0);
  const lost = nodes.filter(({ path }) => {
    const [value, served] = [tree.nodes.get(path)?.value ?? null, found.nodes.get(path)];
    if (!isFileOfClients({ path, value }) || value === served?.value) return false;
    // A way back that has failed leaves values which clients of gateways have replaced since.
    const isOldCopy = backFrom !== null && served !== undefined && served.revision > backFrom;
    return !isOldCopy && (isUnknown || isWrittenSince(path, { tree, found }));
  });
  if (lost.length === 0) return null;
  const by = backFrom === null ? "" : " by a program, or by a to-v2 that has failed";
  const isSure = lost.every(({ path }) => hasLaterIndex(path, { tree, found }));
  const doubt = isSure ? "" : ", or older ones, as its index has gone back by a restore or an upgrade to 3.5";
  return `v2 would lose ${namesOf({ gone: lost, changed: [] })}, written there since the move${by}${doubt}`;
}

/**
 * Files that the way back adds to v2 although no client of a gateway has written them. v2 keeps no trace of a removal but its
 * index, so they cannot be told from those that v3 software had before the move.
 */
export function revivedBy({ changed }: Difference, { tree, found }: Both): readonly MovedNode[] {
  const isUntouched = found.v2Index === null || tree.index <= found.v2Index;
  if (isUntouched || ![...tree.nodes.values()].some(isFileOfClients)) return []; // or cleared: all come back
  return changed.filter((node) => {
    const { path } = node;
    const isOld = (found.nodes.get(path)?.revision ?? 0) <= found.switchedAt;
    return isOld && isFileOfClients(node) && isListed(path) && !tree.nodes.has(path);
  });
}

/** A side without any file was cleared, or restored from a snapshot of the other: the copies are all that is left. */
export function refuseEmpty({ gone }: Difference, source: NodeMap, from: "v2" | "v3"): void {
  const lost = gone.filter(isFileOfClients);
  if (lost.length === 0 || [...source.values()].some(isFileOfClients)) return;
  const effect = `${from === "v2" ? "v3" : "v2"} would lose ${namesOf({ gone: lost, changed: [] })}`;
  throw failure(`nothing was copied: ${from} has no keys, and ${effect}: --overwrite accepts that`);
}

/** The same where a program has written a few keys there since. What has a TTL goes in any case, and does not count. */
export function refuseMostlyEmpty(difference: Difference, target: NodeMap, from: "v2" | "v3"): void {
  const lost = mostOf(target, difference);
  if (lost.length === 0) return;
  const effect = `${from === "v2" ? "v3" : "v2"} would lose most of its keys (${namesOf({ gone: lost, changed: [] })})`;
  throw failure(
    `nothing was copied: ${effect}, which ${from} does not have: if programs have removed them there, --overwrite accepts that`,
  );
}

/** The same after a way back. A snapshot of etcd has nothing of v2, but the note that sends gateways there. */
export function refuseRestored(difference: Difference, found: V3Picture, prefix: string): void {
  const lost = found.isMoved && found.servesV2 ? mostOf(found.nodes, difference) : [];
  if (lost.length === 0) return;
  const effect = `v3 would lose most of its keys (${namesOf({ gone: lost, changed: [] })}), which v2 does not have`;
  const cure = `'etcdctl del ${prefix}.kvd/serves' lets gateways serve the keys and users that v3 had at the way back`;
  throw failure(
    `nothing was copied: ${effect}. If etcd was restored from a snapshot, ${cure}; if programs have removed them, --overwrite accepts that`,
  );
}

/** The files without a TTL that go, if those are most of what `target` has; else none. */
function mostOf(target: NodeMap, { gone }: Difference): readonly MovedNode[] {
  const lost = gone.filter(isLastingFile);
  return lost.length * 2 > [...target.values()].filter(isLastingFile).length ? lost : [];
}

/** `clear-v2` switches authentication off in v2, and that is a key like the others. No flag accepts this. */
export function refuseOpen({ gone, changed }: Difference, found: V3Picture): void {
  if (!asksForUsers(found) || ![...gone, ...changed].some(({ path }) => path === "/2/enabled")) return;
  const effect = "whoever reaches one could read and write all keys";
  throw failure(
    `nothing was copied: gateways ask for users, and v2 does not, so ${effect}: if that is meant, switch authentication off at a gateway first`,
  );
}

/** Users of v2 count at gateways only. Until the first copy they guard everything, as the APIs of etcd share no keys. */
export function refuseUnguarded({ changed }: Difference): void {
  if (!changed.some(({ path, value }) => path === "/2/enabled" && value === "true")) return;
  const effect =
    "whoever reaches etcd could read and write all keys there, and the users of v2 with the hashes of their passwords";
  const cure = "give gateways a user of etcd's v3 API and switch authentication on there";
  throw failure(
    `nothing was copied: v2 asks for users, and etcd's v3 API does not, so ${effect}: ${cure}. If only those reach etcd who may do everything, --open-v3 accepts it`,
  );
}

/** After `clear-v2`, `auth enable` makes a v2 whose guests may do everything. */
export function refuseOtherUsers({ gone, changed }: Difference, found: V3Picture): void {
  if (!servesMoved(found) || !asksForUsers(found)) return;
  const others = [...changed, ...gone].filter(({ path }) => path.startsWith("/2/"));
  if (others.length === 0) return;
  const names = namesOf({ gone: [], changed: others });
  const what = `v2 has other users or roles (${names}), which would count for all keys of gateways`;
  throw failure(`gateways serve v3 already, and ${what}. ${WHICH_COUNTS}`);
}

/** Gateways would show a directory in the place of the file, and `to-v2` then remove the file from v2. */
export function refuseHidden(nodes: NodeMap, kept: readonly MovedNode[]): void {
  const isBelowFile = ({ path }: MovedNode): boolean => {
    for (let end = path.lastIndexOf("/"); end > 0; end = path.lastIndexOf("/", end - 1))
      if ((nodes.get(path.slice(0, end))?.value ?? null) !== null) return true;
    return false;
  };
  const below = kept.filter(isBelowFile);
  if (below.length === 0) return;
  const names = namesOf({ gone: below, changed: [] });
  throw failure(`nothing was switched: only v3 has ${names}, below what is a file in v2: remove one of them`);
}

function isWrittenSince(path: string, { tree, found }: Both): boolean {
  const node = tree.nodes.get(path);
  if (found.v2Index === null || node === undefined) return false;
  return hasLaterIndex(path, { tree, found }) || isMissingIn(found.v2Digests, node);
}

function hasLaterIndex(path: string, { tree, found }: Both): boolean {
  return found.v2Index !== null && (tree.nodes.get(path)?.modifiedIndex ?? 0) > found.v2Index;
}

function isLastingFile(node: MovedNode): boolean {
  return isFileOfClients(node) && node.expiration === null;
}

function isFileOfClients({ path, value }: Pick<MovedNode, "path" | "value">): boolean {
  return value !== null && path.startsWith(`${KEYS_ROOT}/`) && path !== KEYS_ROOT + INDEX_KEY;
}
