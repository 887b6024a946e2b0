// `gateway to-v2` rolls a migration back. It is also the first step of one: it makes gateways forward
// requests to a cluster whose keys are still in v2.

import { EtcdErrorCode } from "@kv/client";
import type { Client } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { differenceOf } from "@kv/gateway/internal";
import type { Difference, MigrationNode, NodeMap, V3Node, V3Snapshot } from "@kv/gateway/internal";
import type { Call } from "../cli/command.ts";
import type { Printer } from "../io/print.ts";
import { Progress } from "../io/progress.ts";
import type { Entry } from "../dump/format.ts";
import { IMPORT_RETRY_TIMEOUT_MS } from "../dump/bulk.ts";
import { writeEntries } from "../dump/write.ts";
import { catchUp } from "./catch-up.ts";
import { INDEX_KEY, IndexKey } from "./index-key.ts";
import { checkSourceNotEmpty, checkNoMassDelete, checkNoV2Writes, revivedBy } from "./safety-checks.ts";
import { checkPrefixGiven } from "./check-prefix.ts";
import { failure } from "../errors/kvctl-error.ts";
import {
  isEmpty,
  keyOf,
  namesOf,
  removeNodes,
  sizeOf,
  unixNanos,
  warnIfAny,
  withConnections,
} from "./connections.ts";
import type { Connections } from "./connections.ts";
import { IncrementalCopy } from "./incremental-copy.ts";
import { checkUsers } from "./check-users.ts";
import { isListable, isListed, KEYS_ROOT, requireV2 } from "./v2-tree.ts";
import type { V2Reader, V2Tree } from "./v2-tree.ts";
import { secondsUntil } from "../data/export.ts";
import { V2_READ } from "../tree/read-tree.ts";

const CONCURRENCY = 10;

/** Gateways reject requests after holding them for 9 s, and the estimate is rough. */
const HOLD_MAX_MS = 6_000;

interface Target extends Pick<Connections, "client" | "guest" | "v2"> {
  readonly indexKey: IndexKey;
}

/** The steps that make v2 (`tree`) match v3 (`found`). */
interface Plan {
  readonly tree: V2Tree;
  readonly found: V3Snapshot;
  readonly steps: Difference;
}

export function moveToV2(call: Call): Promise<void> {
  const { printer } = call;
  return withConnections(call, async ({ client, guest, v2, v3 }) => {
    await requireV2(client);
    await using migration = await v3.begin();
    const before = await v3.read();
    checkPrefixGiven(before, call);
    if (before.servesV2) {
      printer.line("gateways already forward requests to the v2 API");
      return;
    }
    const plan = before.isMoved ? await planOf({ client, v2 }, before) : null;
    if (plan !== null && !call.flags.has("overwrite")) {
      checkNoV2Writes(plan.steps, { tree: plan.tree, found: before });
      checkSourceNotEmpty(plan.steps, before.nodes, "v3");
      checkNoMassDelete(plan.steps, plan.tree.nodes, "v3");
    }
    const ofUsers = await checkUsers(before, client, call);
    if (ofUsers !== null) printer.note(ofUsers);
    const switchToV2 = (rest?: IncrementalCopy<V3Snapshot>): Promise<V3Snapshot> =>
      v3.whileHeld(migration, async () => {
        const now = await v3.read();
        await rest?.follow(now);
        await v3.serveV2(migration, now.revision);
        return now;
      });
    if (plan === null) {
      const found = await switchToV2();
      printer.line(
        "gateways now forward requests to the v2 API; no keys were copied, because none had been migrated",
      );
      const own = [...keysOf(found).values()];
      warnIfAny(printer, own, (names) => `only v3 has ${names}: no longer visible to gateway clients`);
      return;
    }
    if (before.rollbackRevision === null) await v3.beginRollback(migration, before.revision);
    using progress = new Progress(printer);
    await using indexKey = await IndexKey.open({ client, guest });
    const target = { client, guest, v2, indexKey };
    // v2 is not being served yet, so copy and verify everything while clients keep running.
    await copyBack(target, plan, progress, printer);
    const copying = {
      read: () => v3.read(),
      copy: (from: V3Snapshot, to: V3Snapshot) => follow(target, { from, to }, progress),
    };
    const { copied: compared } = await catchUp(before, copying);
    const inV2 = withExpirationsOf(compared.nodes, (await v2.read()).nodes);
    const { gone, changed } = stepsTo(compared, v2, inV2);
    const rest = {
      gone,
      changed: v2.includesHidden ? changed : changed.filter(({ path }) => isListed(path)),
    };
    if (!isEmpty(rest)) {
      const hint = "stop the clients that write directly to v2, and retry";
      throw failure(`nothing was switched: v2 differs from v3: ${namesOf(rest)}: ${hint}`);
    }
    // catch up with writes made during the comparison
    const { copied, restMs } = await catchUp(compared, copying);
    if (!call.flags.has("yes")) checkHoldDuration(restMs);
    await checkUsers(copied, client, call); // the users may have changed during the copy
    const incremental = new IncrementalCopy(copied, copying.copy);
    const found = await switchToV2(incremental);
    progress.end();
    printer.line(`v2 has the ${sizeOf(keysOf(found))} of v3, and gateways now forward requests to v2`);
    const leased = [...found.nodes.values()].filter(({ isLeased }) => isLeased === true);
    warnIfAny(
      printer,
      leased,
      (names) => `${names} will not expire in v2: leases attached by v3 clients are not migrated`,
    );
    if (!v2.includesHidden) {
      printer.warn(
        "hidden keys that were deleted after the migration remain in v2; use --data-dir to find them",
      );
    } else if (before.isListed) {
      const hint = "to migrate them, run to-v3 with --data-dir";
      printer.warn(`v2 keeps its hidden keys, which were never migrated to v3: ${hint}`);
    }
    printer.warn("etcd snapshots no longer contain the current keys; use kvctl backup from now on");
  });
}

/** Throws if gateways would reject requests while the remaining backlog is copied. */
export function checkHoldDuration(restMs: number): void {
  if (restMs <= HOLD_MAX_MS) return;
  const effect = `for about ${Math.round(restMs / 1_000)} s gateways would reject writes, and keys with a shorter TTL would expire`;
  const hint = "retry under a lower write load, or add --yes to accept this";
  throw failure(
    `nothing was switched: clients change keys as fast as they are copied to v2, so ${effect}: ${hint}`,
  );
}

async function planOf({ client, v2 }: Pick<Connections, "client" | "v2">, found: V3Snapshot): Promise<Plan> {
  const tree = await v2.read();
  const all = stepsTo(found, v2, tree.nodes);
  const steps = v2.includesHidden ? all : await keepHidden(all, client, found);
  return { tree, found, steps };
}

/**
 * Makes v2 match v3. It first raises v2's index to v3's, so that watchers do not wait for a distant index,
 * and lagging watchers find the copied changes after their own index.
 */
async function copyBack(
  { client, guest, indexKey }: Target,
  { tree, found, steps }: Plan,
  progress: Progress,
  printer: Printer,
): Promise<void> {
  const { nodes, index } = tree;
  await indexKey.raise({ from: index, to: found.index }, progress);
  // Do not warn about the scratch key that a killed rollback may have left.
  const gone = steps.gone.filter(({ path, value }) => value !== null && path !== KEYS_ROOT + INDEX_KEY);
  // These keys are unchanged in v3, so the difference comes from a write to v2.
  const changed = steps.changed.filter(({ path, value }) => {
    const old = nodes.get(path)?.value ?? null;
    return old !== null && old !== value && (found.nodes.get(path)?.revision ?? 0) <= found.switchedAt;
  });
  const lost = [...changed, ...gone];
  const revived = revivedBy(steps, { tree, found });
  if (lost.length + revived.length > 0) progress.end();
  // A client that was never moved to a gateway may still write here, and v2 keeps no history.
  warnIfAny(
    printer,
    lost,
    (names) => `v2 loses ${names}: deleted from v3, or written directly to v2 after the migration`,
  );
  warnIfAny(
    printer,
    revived,
    (names) => `v2 gains ${names}: deleted directly from v2 after the migration, or written by v3 clients`,
  );
  await write(
    { client, guest },
    withRewritten(steps, found, ({ revision }) => revision > found.switchedAt),
    progress,
  );
}

/** Applies the changes between two v3 snapshots to v2. */
async function follow(
  { client, guest, v2, indexKey }: Target,
  { from, to }: { readonly from: V3Snapshot; readonly to: V3Snapshot },
  progress: Progress,
): Promise<void> {
  await indexKey.raise({ from: await v2.index(), to: to.index }, progress);
  const steps = differenceOf(keysOf(to), keysOf(from), unixNanos());
  const isNew = ({ path, revision }: V3Node): boolean => revision !== from.nodes.get(path)?.revision;
  await write({ client, guest }, withRewritten(steps, to, isNew), progress);
}

/**
 * Adds keys that were rewritten with their previous value, since a watcher may have seen an intermediate one.
 * This also carries over heartbeats, however short their TTL.
 */
export function withRewritten(
  { gone, changed }: Difference,
  { nodes }: Pick<V3Snapshot, "nodes">,
  isNew: (node: V3Node) => boolean,
): Difference {
  const now = unixNanos();
  const known = new Set(changed.map(({ path }) => path));
  const again = [...nodes.values()].filter((node) => {
    const { path, value, expiration } = node;
    if (value === null || known.has(path) || !path.startsWith(`${KEYS_ROOT}/`)) return false;
    return (expiration === null || expiration > now) && isNew(node);
  });
  return { gone, changed: [...changed, ...again] };
}

/**
 * Returns the v2 nodes with their v3 expirations, for comparison. v2 computes expirations from a TTL with its
 * own clock, so clock skew would otherwise appear as a permanent difference.
 */
export function withExpirationsOf(wanted: NodeMap, there: NodeMap): NodeMap {
  const alike = new Map<string, MigrationNode>();
  for (const [path, node] of there) {
    const expiration = wanted.get(path)?.expiration ?? null;
    alike.set(path, expiration === null || node.expiration === null ? node : { ...node, expiration });
  }
  return alike;
}

async function write(
  { client, guest }: Pick<Connections, "client" | "guest">,
  { gone, changed }: Difference,
  progress: Progress,
): Promise<void> {
  await removeNodes(client, gone);
  let count = 0;
  await writeEntries(client, changed.map(entryOf), {
    root: "",
    guest,
    concurrency: CONCURRENCY,
    retryTimeoutMs: IMPORT_RETRY_TIMEOUT_MS,
    onWritten: () => progress.show(`${++count} of ${changed.length} ...`),
  });
}

function stepsTo(found: V3Snapshot, { includesHidden }: V2Reader, nodes: NodeMap): Difference {
  const wanted = keysOf(found);
  const there = new Map([...nodes].filter(([path]) => path.startsWith(`${KEYS_ROOT}/`)));
  if (includesHidden) {
    const steps = differenceOf(wanted, there, unixNanos());
    return found.isListed ? keepUnlisted(steps, there, found) : steps;
  }
  // Servers list non-UTF-8 bytes as U+FFFD.
  const listed = [...wanted.values()].map((node) => ({ ...node, value: node.value?.toWellFormed() ?? null }));
  const shown = new Map(listed.map((node) => [node.path, node]));
  const { gone, changed } = differenceOf(shown, there, unixNanos());
  return { gone, changed: changed.map((node) => wanted.get(node.path) ?? node) };
}

/**
 * Preserves what a migration by listing left only in v2: hidden keys and non-UTF-8 bytes. Only later v3
 * writes replace them.
 */
function keepUnlisted(
  { gone, changed }: Difference,
  there: NodeMap,
  { nodes, switchedAt }: V3Snapshot,
): Difference {
  return {
    gone: gone.filter(({ path }) => isListable(path)),
    changed: changed.filter(({ path }) => {
      const old = there.get(path);
      if (old === undefined || (nodes.get(path)?.revision ?? 0) > switchedAt) return true;
      return isListable(path) && (old.value ?? "").isWellFormed();
    }),
  };
}

/**
 * Like {@link keepUnlisted}, without a data directory. Skips hidden keys that are unchanged since the switch
 * and exist in v2, which may have newer values.
 */
async function keepHidden(
  { gone, changed }: Difference,
  client: Client,
  { nodes, switchedAt }: V3Snapshot,
): Promise<Difference> {
  const wanted: MigrationNode[] = [];
  for (const node of changed) {
    const isOld = !isListed(node.path) && (nodes.get(node.path)?.revision ?? 0) <= switchedAt;
    if (!isOld || !(await isTaken(client, node.path))) wanted.push(node);
  }
  return { gone, changed: wanted };
}

/** Reports whether v2 has a node at `path` or a key above it. Hidden keys can be read by name. */
async function isTaken({ keys }: Client, path: string): Promise<boolean> {
  try {
    return (await keys.find(keyOf(path), V2_READ)) !== null;
  } catch (error) {
    if (isCode(error, EtcdErrorCode.NotDirectory)) return true;
    throw error;
  }
}

/** Returns the client keys, without users and roles. */
function keysOf({ nodes }: V3Snapshot): ReadonlyMap<string, MigrationNode> {
  const keys = new Map<string, MigrationNode>();
  // Drop `isImplied`, because v2 has no implicit directories.
  for (const { path, value, expiration } of nodes.values())
    if (path.startsWith(`${KEYS_ROOT}/`)) keys.set(path, { path, value, expiration });
  return keys;
}

/** Converts a node to an entry. The TTL is computed lazily, because thousands of writes may come first. */
export function entryOf({ path, value, expiration }: MigrationNode): Entry {
  return {
    key: keyOf(path),
    value,
    get ttl() {
      return expiration === null ? null : Math.max(0, secondsUntil(expiration, unixNanos()));
    },
  };
}
