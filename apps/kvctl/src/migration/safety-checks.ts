// Checks that stop a migration from losing data. Most guard against a second run, when one side is stale or
// cleared and clients have moved to the other.

import type { Difference, MigrationNode, NodeMap, V3Snapshot } from "@kv/gateway/internal";
import { isMissingIn } from "./digests.ts";
import { INDEX_KEY } from "./index-key.ts";
import { failure } from "../errors/kvctl-error.ts";
import { listKeys, unixNanos } from "./connections.ts";
import { isAuthEnabled } from "./auth-state.ts";
import { isListable, isListed, KEYS_ROOT } from "./v2-tree.ts";
import type { V2Tree } from "./v2-tree.ts";
import { parentsOf } from "../tree/key-path.ts";

/** The state of both sides before a copy. */
export interface Snapshots {
  readonly tree: V2Tree;
  readonly found: V3Snapshot;
}

const OVERWRITE_HINT =
  "If clients use v3, the migration is complete. If they still use v2, add --overwrite to replace v3 with v2";

const EXPORT_HINT = "save text values with 'kvctl export --data-dir DIR --hidden KEY'";

/** Reports whether gateways serve migrated keys from v3. */
export function servesMigrated({ isMoved, servesV2 }: V3Snapshot): boolean {
  return isMoved && !servesV2;
}

/** Throws if gateways have written keys since the migration, which the copy would overwrite. */
export function checkNoNewerV3Keys(found: V3Snapshot): void {
  if (!servesMigrated(found)) return;
  const { nodes, switchedAt } = found;
  const newer = [...nodes.values()].filter((node) => node.revision > switchedAt && node.isImplied !== true);
  failIfMigrated(newer, (names) => `${names} changed after the migration`);
}

/**
 * Throws if the copy would resurrect deleted keys. `moved` is v3 at the switch, or null if that revision was
 * compacted.
 */
export function checkNoV3Deletes(
  { changed }: Difference,
  { tree, found, moved }: Snapshots & { readonly moved: NodeMap | null },
): void {
  if (!servesMigrated(found)) return;
  const now = unixNanos();
  const mayHaveMigrated = (path: string): boolean => {
    if (moved === null) return !found.isListed || isListable(path);
    const old = moved.get(path);
    if (old !== undefined) return old.expiration === null || old.expiration > now;
    // The last switch may have used `--from`, after this key was already deleted.
    const node = tree.nodes.get(path);
    const isNoted = found.v2Index !== null && found.v2Digests.length > 0;
    return isNoted && node !== undefined && isPermanentKey(node) && isListable(path);
  };
  // A failed rollback also wrote to v2, and v3 may have had those keys at any time.
  const mayBeOld = (path: string): boolean =>
    found.rollbackRevision !== null || (!isWrittenSince(path, { tree, found }) && mayHaveMigrated(path));
  const removed = changed.filter(({ path }) => !found.nodes.has(path) && mayBeOld(path));
  const verb = moved === null || found.rollbackRevision !== null ? "may have deleted" : "deleted";
  failIfMigrated(removed, (names) => `clients ${verb} ${names} after the migration`);
}

/**
 * Throws if stale v2 values would replace newer v3 values, which a later `--from` migration makes look old.
 * Digests are ignored here, because an upgrade to etcd 3.5 may have reverted a v2 value.
 */
export function checkNoStaleV2Values({ changed }: Difference, { tree, found }: Snapshots): void {
  if (!servesMigrated(found) || found.v2Index === null || found.rollbackRevision !== null) return;
  const older = changed.filter((node) => {
    const served = found.nodes.get(node.path)?.value ?? null;
    const isOther = isClientKey(node) && served !== null && served !== node.value;
    return isOther && !isOnlyInV2(node, found) && !hasLaterIndex(node.path, { tree, found });
  });
  failIfMigrated(older, (names) => `may have newer values for ${names}`);
}

/**
 * Throws if clients kept writing to v2, for example after a trial run of `to-v3`. v2 keeps no history to
 * recover from.
 */
export function checkNoV2Writes({ gone, changed }: Difference, snapshots: Snapshots): void {
  const what = lossOfV2([...gone, ...changed], snapshots);
  if (what === null) return;
  throw failure(
    `nothing was copied: ${what}. If clients still use v2, v3 is stale: do not roll back. Otherwise ${EXPORT_HINT}, then add --overwrite to accept the loss`,
  );
}

/** Throws if clearing v2 would delete the only copy of any key. */
export function checkSafeToClear({ tree, found }: Snapshots): void {
  const nodes = [...tree.nodes.values()];
  const written = lossOfV2(nodes, { tree, found });
  const reasons =
    written === null ? [] : [`${written}: point the writing clients at a gateway, and ${EXPORT_HINT}`];
  const unlisted = nodes.filter((node) => isPermanentKey(node) && isOnlyInV2(node, found));
  if (unlisted.length > 0) {
    const names = listKeys(unlisted);
    const hint =
      "to migrate hidden keys and non-UTF-8 values, run to-v2 and then to-v3, both with --data-dir";
    reasons.push(`only v2 has the values of ${names}: ${hint}`);
  }
  if (reasons.length === 0) return;
  throw failure(`nothing was removed: ${reasons.join("; ")}. To accept the loss, add --discard`);
}

/**
 * Reports whether the migration's listing omitted or garbled this value, and no gateway client has replaced
 * it since.
 */
function isOnlyInV2({ path, value }: MigrationNode, found: V3Snapshot): boolean {
  if (!found.isListed || (isListed(path) && value?.isWellFormed() === true)) return false;
  const copy = found.nodes.get(path);
  return copy === undefined || (copy.revision <= found.switchedAt && copy.value !== value);
}

/** Describes the `nodes` whose v2 value is newer than the migration and missing from v3, or returns null. */
function lossOfV2(nodes: readonly MigrationNode[], { tree, found }: Snapshots): string | null {
  const { rollbackRevision } = found;
  const isUnknown = found.v2Digests.length === 0 && tree.index < (found.v2Index ?? 0);
  const lost = nodes.filter(({ path }) => {
    const [value, served] = [tree.nodes.get(path)?.value ?? null, found.nodes.get(path)];
    if (!isClientKey({ path, value }) || value === served?.value) return false;
    // A failed rollback leaves values in v2 that gateway clients have since replaced.
    const isOldCopy = rollbackRevision !== null && served !== undefined && served.revision > rollbackRevision;
    return !isOldCopy && (isUnknown || isWrittenSince(path, { tree, found }));
  });
  if (lost.length === 0) return null;
  const by = rollbackRevision === null ? "" : " by a client or by a failed to-v2";
  const isSure = lost.every(({ path }) => hasLaterIndex(path, { tree, found }));
  const caveat = isSure ? "" : " (or earlier: a restore or an upgrade to etcd 3.5 has lowered the v2 index)";
  return `v2 would lose ${listKeys(lost)}, written to v2 after the migration${by}${caveat}`;
}

/**
 * Returns the keys that a rollback adds to v2 although no gateway client wrote them. A v2 delete leaves no
 * trace but the index, so deleted keys cannot be distinguished from keys that v3 clients wrote before the
 * migration.
 */
export function revivedBy({ changed }: Difference, { tree, found }: Snapshots): readonly MigrationNode[] {
  const isUntouched = found.v2Index === null || tree.index <= found.v2Index;
  // if v2 was cleared, all keys are expected to return
  if (isUntouched || ![...tree.nodes.values()].some(isClientKey)) return [];
  return changed.filter((node) => {
    const { path } = node;
    const isOld = (found.nodes.get(path)?.revision ?? 0) <= found.switchedAt;
    return isOld && isClientKey(node) && isListed(path) && !tree.nodes.has(path);
  });
}

/**
 * Throws if the source has no keys. It was probably cleared or restored from a snapshot, so the target has
 * the only copy.
 */
export function checkSourceNotEmpty({ gone }: Difference, source: NodeMap, from: "v2" | "v3"): void {
  const lost = gone.filter(isClientKey);
  if (lost.length === 0 || [...source.values()].some(isClientKey)) return;
  const effect = `${from === "v2" ? "v3" : "v2"} would lose ${listKeys(lost)}`;
  throw failure(
    `nothing was copied: ${from} has no keys, and ${effect}. To accept the loss, add --overwrite`,
  );
}

/**
 * Throws if the target would lose most of its permanent keys. This catches a cleared source that has gained a
 * few keys since.
 */
export function checkNoMassDelete(difference: Difference, target: NodeMap, from: "v2" | "v3"): void {
  const lost = mostOf(target, difference);
  if (lost.length === 0) return;
  const effect = `${from === "v2" ? "v3" : "v2"} would lose most of its keys (${listKeys(lost)})`;
  throw failure(
    `nothing was copied: ${effect}, which ${from} does not have. If clients deleted them on purpose, add --overwrite`,
  );
}

/**
 * Throws if etcd seems to have been restored after a rollback. Its snapshots omit the v2 data, but keep the
 * control key that sends gateways to v2.
 */
export function checkNotRestored(difference: Difference, found: V3Snapshot, prefix: string): void {
  const lost = found.isMoved && found.servesV2 ? mostOf(found.nodes, difference) : [];
  if (lost.length === 0) return;
  const effect = `v3 would lose most of its keys (${listKeys(lost)}), which v2 does not have`;
  const hint = `run 'etcdctl del ${prefix}.kvd/serves' so that gateways serve the keys and users that v3 had at the rollback`;
  throw failure(
    `nothing was copied: ${effect}. If etcd was restored from a snapshot, ${hint}. If clients deleted them on purpose, add --overwrite`,
  );
}

/** Returns the permanent keys to be deleted if they are the majority in `target`, and otherwise none. */
function mostOf(target: NodeMap, { gone }: Difference): readonly MigrationNode[] {
  const lost = gone.filter(isPermanentKey);
  return lost.length * 2 > [...target.values()].filter(isPermanentKey).length ? lost : [];
}

/** Throws if the copy would disable authentication, as it would after `clear-v2`. No flag overrides this. */
export function checkAuthStaysEnabled({ gone, changed }: Difference, found: V3Snapshot): void {
  if (!isAuthEnabled(found) || ![...gone, ...changed].some(({ path }) => path === "/2/enabled")) return;
  const effect = "any client of a gateway could read and write all keys";
  throw failure(
    `nothing was copied: authentication is enabled on the gateways but not in v2, so ${effect}: if that is intended, disable authentication on a gateway first`,
  );
}

/**
 * Throws if v2 has authentication enabled; called only if v3 does not. Only gateways enforce v2 users, so
 * copied keys would be open to v3 clients.
 */
export function checkV3HasAuth({ changed }: Difference): void {
  if (!changed.some(({ path, value }) => path === "/2/enabled" && value === "true")) return;
  const effect =
    "any client of etcd could read and write all keys, including the v2 users and their password hashes";
  const hint = "create a v3 user for the gateways and enable v3 authentication";
  throw failure(
    `nothing was copied: authentication is enabled in v2 but not in etcd's v3 API, so ${effect}: ${hint}. If only fully trusted clients can reach etcd, add --open-v3`,
  );
}

/**
 * Throws if the copy would change the gateways' users. After `clear-v2`, `auth enable` creates
 * another guest role in v2.
 */
export function checkUsersUnchanged({ gone, changed }: Difference, found: V3Snapshot): void {
  if (!servesMigrated(found) || !isAuthEnabled(found)) return;
  const others = [...changed, ...gone].filter(({ path }) => path.startsWith("/2/"));
  failIfMigrated(
    others,
    (names) => `v2 has different users or roles (${names}), which would apply to all gateway keys`,
  );
}

/**
 * Throws if a v3-only key lies under a v2 key. Gateways would show a directory instead of that key, and
 * `to-v2` would then delete it from v2.
 */
export function checkNoPathConflicts(nodes: NodeMap, kept: readonly MigrationNode[]): void {
  const isFile = (path: string): boolean => (nodes.get(path)?.value ?? null) !== null;
  const below = kept.filter(({ path }) => parentsOf(path).some(isFile));
  if (below.length === 0) return;
  const what = `only v3 has ${listKeys(below)}, under a path that is a key, not a directory, in v2`;
  throw failure(`nothing was switched: ${what}: remove one of the two`);
}

/** Throws if a second migration would overwrite any `nodes` that gateways already serve. */
function failIfMigrated(nodes: readonly MigrationNode[], what: (names: string) => string): void {
  if (nodes.length > 0)
    throw failure(`gateways already serve v3, and ${what(listKeys(nodes))}. ${OVERWRITE_HINT}`);
}

function isWrittenSince(path: string, { tree, found }: Snapshots): boolean {
  const node = tree.nodes.get(path);
  if (found.v2Index === null || node === undefined) return false;
  return hasLaterIndex(path, { tree, found }) || isMissingIn(found.v2Digests, node);
}

function hasLaterIndex(path: string, { tree, found }: Snapshots): boolean {
  return found.v2Index !== null && (tree.nodes.get(path)?.modifiedIndex ?? 0) > found.v2Index;
}

function isPermanentKey(node: MigrationNode): boolean {
  return isClientKey(node) && node.expiration === null;
}

function isClientKey({ path, value }: Pick<MigrationNode, "path" | "value">): boolean {
  return value !== null && path.startsWith(`${KEYS_ROOT}/`) && path !== KEYS_ROOT + INDEX_KEY;
}
