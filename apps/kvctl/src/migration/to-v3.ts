// `gateway to-v3` copies all keys while clients keep running, and then copies the remaining changes while
// gateways hold requests. It switches the gateways only if no client is writing directly to v2, and verifies
// the result.

import type { Client } from "@kv/client";
import { differenceOf } from "@kv/gateway/internal";
import type { Difference, MigrationNode, NodeMap, V3Snapshot } from "@kv/gateway/internal";
import { messageOf } from "@kv/shared/error-message";
import type { Call } from "../cli/command.ts";
import type { Printer } from "../io/print.ts";
import { Progress } from "../io/progress.ts";
import { CopyRollback, isCopied } from "./rollback.ts";
import { digestsOf } from "./digests.ts";
import {
  checkSourceNotEmpty,
  checkNoPathConflicts,
  checkNoMassDelete,
  checkNoNewerV3Keys,
  checkNoStaleV2Values,
  checkAuthStaysEnabled,
  checkUsersUnchanged,
  checkNoV3Deletes,
  checkNotRestored,
  checkV3HasAuth,
  servesMigrated,
} from "./safety-checks.ts";
import { checkControlKeysUntouched, checkPrefixKnown, checkPrefixGiven } from "./check-prefix.ts";
import { failure } from "../errors/kvctl-error.ts";
import { isEmpty, listKeys, namesOf, sizeOf, unixNanos, warnIfAny, withConnections } from "./connections.ts";
import type { Connections } from "./connections.ts";
import { IncrementalCopy } from "./incremental-copy.ts";
import { isAuthEnabled, isAuthOn } from "./auth-state.ts";
import { isListed, KEYS_ROOT, listingReader } from "./v2-tree.ts";
import type { V2Reader, V2Tree } from "./v2-tree.ts";
import { V2_READ } from "../tree/read-tree.ts";

const NO_GATEWAY =
  "no running gateway serves these keys: if your gateways use --gateway-prefix, pass the same value as --prefix";
const IS_FULL =
  "etcd has exceeded its storage quota and now rejects all v3 writes: raise its --quota-backend-bytes, then run 'etcdctl alarm disarm'";

export function moveToV3(call: Call): Promise<void> {
  return withConnections(call, async (connections) => {
    const copies = new CopyRollback();
    try {
      await copyAndSwitch(call, connections, copies);
    } catch (error) {
      const progress = new Progress(call.printer);
      const onWritten = (count: number): void => progress.show(`rolling back ${count} copied keys ...`);
      await copies.remove(connections.v3, onWritten).catch((reason: unknown) => {
        progress.end();
        const effect =
          "rollback failed; the copied keys remain in v3, even if they are deleted from v2 before the next attempt";
        call.printer.warn(`${effect}: ${messageOf(reason)}`);
      });
      progress.end();
      if (error instanceof Error && error.message.includes("database space exceeded"))
        call.printer.warn(IS_FULL);
      throw error;
    }
  });
}

/**
 * Prompts before overwriting keys written by v3 clients. A client that moved to v3 on its own leaves stale
 * keys in v2, and so does a rollback. Gateways are not holding requests during the prompt.
 */
async function confirmOverwrite(call: Call, { v2, v3 }: Connections): Promise<void> {
  const prompt = call.flags.has("overwrite") ? null : call.confirm();
  if (prompt === null) return;
  const found = await v3.read();
  checkPrefixGiven(found, call);
  if (servesMigrated(found)) return; // gateways wrote these keys, and a later check rejects that
  const { nodes } = await v2.read();
  const there = v2.includesHidden ? found.nodes : asListed(found);
  const replaced = replacedBy(differenceOf(nodes, there, unixNanos()), found);
  if (replaced.length === 0) return;
  const what = `v3 has different values for ${listKeys(replaced)}`;
  const question = `${what}. Any v3 clients that use them will see the v2 values. Replace them? [y/N] `;
  if (!(await prompt(question)))
    throw failure("nothing was copied: remove the obsolete keys from v2, or use a --prefix");
}

/** With `--from`, throws if the target's v2 API has data, which forwarding gateways would stop serving. */
async function checkTargetV2Empty(own: Client): Promise<void> {
  if (!(await isAuthOn(own))) {
    if ((await listingReader(own).index()) === 0) return; // the target has no v2 API
    const { node } = await own.keys.get("/", V2_READ);
    if ((node.nodes ?? []).length === 0) return;
  }
  throw failure(
    "nothing was copied: gateways serve the keys and users of this etcd's own v2 API, and would lose them: run to-v3 without --from first",
  );
}

async function copyAndSwitch(call: Call, connections: Connections, copies: CopyRollback): Promise<void> {
  const { flags, printer } = call;
  const { client, own, v2, v3 } = connections;
  await using migration = await v3.begin();
  await confirmOverwrite(call, connections);
  const before = await v3.read();
  checkPrefixGiven(before, call);
  checkPrefixKnown(before, call);
  if (before.servesV2 && own !== null) await checkTargetV2Empty(own);
  const checksLoss = !flags.has("overwrite");
  if (checksLoss) checkNoNewerV3Keys(before);
  const moved = checksLoss && servesMigrated(before) ? await v3.readAtRevision(before.switchedAt) : null;
  if (!v2.includesHidden && !isAuthEnabled(before) && (await isAuthOn(client)))
    throw failure(
      "nothing was copied: authentication is enabled in v2, and users and roles cannot be copied through the API: use --data-dir to migrate them",
    );
  const mayCopyUsers = !v2.includesHidden || flags.has("open-v3") || (await v3.isAuthEnabled());
  const steps = new Steps(before, { includesHidden: v2.includesHidden, deletesAll: flags.has("delete") });
  using progress = new Progress(printer);
  const write = (difference: Difference): Promise<void> => {
    const total = difference.gone.length + difference.changed.length;
    const onWritten = (count: number, revision: number): void => {
      // If all keys to delete had already expired, etcd returns the revision of another client's write.
      if (count > difference.gone.length) copies.add(revision);
      progress.show(`${count} of ${total} ...`);
    };
    return v3.write(difference, { move: migration, onWritten });
  };
  const copy = (tree: V2Tree, found: V3Snapshot): Promise<void> => {
    copies.begin(found);
    const difference = steps.to(tree, found);
    checkNoPathConflicts(tree.nodes, steps.kept);
    checkControlKeysUntouched(difference);
    if (checksLoss) checkNotRestored(difference, found, flags.text("prefix") ?? "");
    checkAuthStaysEnabled(difference, found);
    if (!mayCopyUsers) checkV3HasAuth(difference);
    if (checksLoss) {
      checkNoNewerV3Keys(found);
      checkUsersUnchanged(difference, found);
      // Another cluster's indexes cannot be compared with the recorded one.
      const known = own === null ? found : { ...found, v2Index: null };
      checkNoV3Deletes(difference, { tree, found: known, moved: moved?.nodes ?? null });
      checkNoStaleV2Values(difference, { tree, found: known });
      checkSourceNotEmpty(difference, tree.nodes, "v2");
      if (found.isMoved) checkNoMassDelete(difference, found.nodes, "v2");
    }
    warnOfLost(difference, found, printer);
    return write(difference);
  };
  // Copy everything before the hold, unless gateways already serve v3, in which case little remains to
  // copy.
  const copied = before.servesV2 ? await v2.read() : null;
  if (copied !== null) await copy(copied, before);
  const incremental =
    copied &&
    new IncrementalCopy(copied, (from, to) => write(differenceOf(to.nodes, from.nodes, unixNanos())));
  // Rerunning while gateways serve v3 does not change how the keys were first migrated.
  const isPartial = !v2.includesHidden && (before.isListed || before.servesV2 || !before.isMoved);
  const finish = async (): Promise<{ readonly tree: V2Tree; readonly switchedAt: number }> => {
    const tree = await v2.read();
    if (incremental === null) await copy(tree, await v3.read());
    else await incremental.follow(tree);
    const v2Index = await checkNoLateV2Writes(tree, v2);
    const ofOwn =
      own === null
        ? { v2Index, v2Digests: digestsOf(tree.nodes, v2) }
        : { v2Index: before.v2Index ?? 0, v2Digests: before.v2Digests };
    const indexes = { index: Math.max(v2Index, before.index), since: before.revision };
    return { tree, switchedAt: await v3.serveV3(migration, { ...indexes, ...ofOwn, isListed: isPartial }) };
  };
  // If gateways serve v3, their clients would write among the copies when a hold ends, so do not retry.
  const { tree, switchedAt } = await v3.whileHeld(migration, finish, { isOnce: incremental === null });
  // Clients have resumed, so verify at the revision of the switch.
  const served = await v3.read(switchedAt);
  const rest = steps.to(tree, served);
  if (!isEmpty(rest))
    throw failure(`gateways serve v3, but it differs from v2: ${namesOf(rest)}: roll back with to-v2`);
  progress.end();
  printer.line(`v3 has the ${sizeOf(tree.nodes)} of v2, and gateways now serve them from v3`);
  warnIfAny(
    printer,
    steps.kept,
    (names) => `only v3 has ${names}: also visible to gateway clients (use --delete to remove)`,
  );
  // Gateways with another prefix cannot be detected, and may still forward to v2.
  if (before.gatewayCount === 0) printer.warn(NO_GATEWAY);
  if (!v2.includesHidden) warnOfListing(tree, { before, served }, printer);
}

/** Warns about v3 keys from other writers that the copy overwrites or deletes. */
function warnOfLost(difference: Difference, found: V3Snapshot, printer: Printer): void {
  const hint = `'etcdctl get --rev=${found.revision} KEY' shows the previous values`;
  const replaced = replacedBy(difference, found);
  warnIfAny(printer, replaced, (names) => `overwriting the v3 values of ${names} with those of v2: ${hint}`);
  const gone = difference.gone.filter(({ path, value }) => {
    const old = found.nodes.get(path);
    return value !== null && old !== undefined && !isCopied(old, found);
  });
  warnIfAny(printer, gone, (names) => `v3 loses ${names}, which v2 does not have: ${hint}`);
}

/** Warns about keys that are garbled, missing or stale because they were migrated from a listing. */
function warnOfListing(
  { nodes }: V2Tree,
  { before, served }: { readonly before: V3Snapshot; readonly served: V3Snapshot },
  printer: Printer,
): void {
  const isWritten = ({ path, value }: MigrationNode): boolean => served.nodes.get(path)?.value === value;
  const garbled = [...nodes.values()].filter((node) => isGarbled(node) && isWritten(node));
  const loss = "non-UTF-8 bytes were copied as U+FFFD";
  warnIfAny(printer, garbled, (names) => `${names}: ${loss} (use --data-dir to copy the exact bytes)`);
  printer.warn("hidden keys, users and roles were not copied; use --data-dir to migrate them");
  const old = [...before.nodes.values()].filter((node) => isHiddenFile(node) && isCopied(node, before));
  const effect = "gateways serve hidden keys from an earlier migration, and v2 may have newer values";
  warnIfAny(printer, old, (names) => `${names}: ${effect}`);
}

/** Returns v3 as a listing would show it, so that values differing only in non-UTF-8 bytes are kept. */
function asListed({ nodes }: V3Snapshot): NodeMap {
  const listed = new Map<string, MigrationNode>();
  for (const [path, node] of nodes)
    if (isListed(path)) listed.set(path, { ...node, value: node.value?.toWellFormed() ?? null });
  return listed;
}

function isHiddenFile({ path, value }: MigrationNode): boolean {
  return value !== null && path.startsWith(`${KEYS_ROOT}/`) && !isListed(path);
}

/** Reports whether a listing may have replaced bytes in the key or value. */
function isGarbled({ path, value }: MigrationNode): boolean {
  return path.includes("\ufffd") || value?.includes("\ufffd") === true;
}

/**
 * Throws if clients wrote directly to v2 during the hold, since they would continue after the switch. Returns
 * the current v2 index, which watchers may have reached through expirations.
 */
async function checkNoLateV2Writes(tree: V2Tree, v2: V2Reader): Promise<number> {
  const index = await v2.index();
  if (index <= tree.index) return tree.index;
  const late = differenceOf((await v2.read()).nodes, tree.nodes, unixNanos());
  if (isEmpty(late)) return index; // only expirations raised the index
  const hint = "stop the writing clients, or point them at a gateway";
  throw failure(`nothing was switched: clients still write directly to v2 (${namesOf(late)}): ${hint}`);
}

/**
 * Returns the changes that overwrite values from other writers: a gateway that started early, a v3 client, or
 * an earlier migration from another cluster.
 */
function replacedBy({ changed }: Difference, before: V3Snapshot): readonly MigrationNode[] {
  return changed.filter(({ path, value }) => {
    const old = before.nodes.get(path);
    return old !== undefined && old.value !== null && old.value !== value && !isCopied(old, before);
  });
}

interface StepsOptions {
  readonly includesHidden: boolean;
  readonly deletesAll: boolean;
}

/** Computes the changes to apply to v3. By default it deletes only keys that have existed in v2. */
class Steps {
  /** The v3-only keys that are kept. */
  kept: readonly MigrationNode[] = [];
  readonly #known: Set<string>;
  readonly #options: StepsOptions;

  constructor(before: V3Snapshot, options: StepsOptions) {
    this.#options = options;
    // While gateways serve v2, any users in v3 are left over from an interrupted migration.
    const isLeft = ({ path }: MigrationNode): boolean => before.servesV2 && !path.startsWith(`${KEYS_ROOT}/`);
    const copied = [...before.nodes.values()].filter((node) => isCopied(node, before) || isLeft(node));
    this.#known = new Set(copied.map(({ path }) => path));
  }

  to({ nodes }: V2Tree, found: V3Snapshot): Difference {
    for (const path of nodes.keys()) this.#known.add(path);
    const { includesHidden, deletesAll } = this.#options;
    const comparable = includesHidden ? found.nodes : asListed(found);
    const { gone, changed } = differenceOf(nodes, comparable, unixNanos());
    const isOurs = ({ path }: MigrationNode): boolean => deletesAll || this.#known.has(path);
    this.kept = gone.filter((node) => !isOurs(node));
    return { gone: gone.filter(isOurs), changed };
  }
}
