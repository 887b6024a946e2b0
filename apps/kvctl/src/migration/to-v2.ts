// `gateway to-v2`: the way back, and the beginning: gateways that pass requests on can be put before a cluster whose keys
// are still in v2.

import { EtcdError, EtcdErrorCode } from "@kv/client";
import type { Client } from "@kv/client";
import { differenceOf } from "@kv/gateway/moving";
import type { Difference, MovedNode, NodeMap, V3Node, V3Picture } from "@kv/gateway/moving";
import type { Call } from "../commands/command.ts";
import type { ExitCode } from "../exit-codes.ts";
import type { Printer } from "../print.ts";
import { Progress } from "../progress.ts";
import type { Entry } from "../subtree.ts";
import { IMPORT_PATIENCE_MS, writeEntries } from "../write-entries.ts";
import { catchUp } from "./catch-up.ts";
import { INDEX_KEY, IndexKey } from "./index-key.ts";
import { refuseEmpty, refuseMostlyEmpty, refuseWrittenToV2, revivedBy } from "./losses.ts";
import { refuseUnnamedPrefix } from "./prefixes.ts";
import { failure, isEmpty, keyOf, namesOf, removeNodes, sizeOf, unixNanos, withSides } from "./sides.ts";
import type { Sides } from "./sides.ts";
import { Trail } from "./trail.ts";
import { checkUsers } from "./users-back.ts";
import { isListed, KEYS_ROOT, requireV2 } from "./v2-tree.ts";
import type { V2Reader, V2Tree } from "./v2-tree.ts";

const CONCURRENCY = 10;

/** Gateways refuse what they have held for 9 s, and the estimate is rough. */
const HOLD_MAX_MS = 6_000;

const NANOS_PER_SECOND = 1_000_000_000n;

/** Where the keys go. */
interface Target extends Pick<Sides, "client" | "guest" | "v2"> {
  readonly indexKey: IndexKey;
}

/** What makes v2, which is `tree`, like v3. */
interface Plan {
  readonly tree: V2Tree;
  readonly found: V3Picture;
  readonly steps: Difference;
}

export function moveToV2(call: Call): Promise<ExitCode> {
  const { printer } = call;
  return withSides(call, async ({ client, guest, v2, v3 }) => {
    await requireV2(client);
    await using move = await v3.begin();
    const before = await v3.read();
    refuseUnnamedPrefix(before, call);
    if (before.servesV2) {
      printer.line("gateways pass requests on to the v2 API already");
      return;
    }
    const plan = before.isMoved ? await planOf({ client, v2 }, before) : null;
    if (plan !== null && !call.flags.has("overwrite")) {
      refuseWrittenToV2(plan.steps, { tree: plan.tree, found: before });
      refuseEmpty(plan.steps, before.nodes, "v3");
      refuseMostlyEmpty(plan.steps, plan.tree.nodes, "v3");
    }
    const ofUsers = await checkUsers(before, client, call);
    if (ofUsers !== null) printer.error(ofUsers);
    if (plan === null) {
      const found = await v3.whileHeld(move, async () => {
        const now = await v3.read();
        await v3.serveV2(move, now.revision);
        return now;
      });
      printer.line("gateways pass requests on to the v2 API; no key was copied, as none has come from there");
      const own = [...keysOf(found).values()];
      if (own.length > 0) {
        const names = namesOf({ gone: own, changed: [] });
        printer.error(`Warning:  only v3 has ${names}: clients of gateways do not see that any more`);
      }
      return;
    }
    if (before.backFrom === null) await v3.beginWayBack(move, before.revision);
    const progress = new Progress(printer);
    await using indexKey = await IndexKey.open({ client, guest });
    const target = { client, guest, v2, indexKey };
    try {
      // v2 serves nobody yet: all of it is copied and compared while clients go on.
      await copyBack(target, plan, progress, printer);
      const copying = {
        read: () => v3.read(),
        copy: (from: V3Picture, to: V3Picture) => follow(target, { from, to }, progress),
      };
      const { copied: compared } = await catchUp(before, copying);
      const { gone, changed } = stepsTo(compared, v2, withEndsOf(compared.nodes, (await v2.read()).nodes));
      const rest = { gone, changed: v2.seesAll ? changed : changed.filter(({ path }) => isListed(path)) };
      if (!isEmpty(rest)) {
        const cure = "stop what still writes to v2 itself, and try again";
        throw failure(`nothing was switched: v2 has other keys than v3: ${namesOf(rest)}: ${cure}`);
      }
      const { copied, restMs } = await catchUp(compared, copying); // comparing has taken its time, too
      if (!call.flags.has("yes")) refuseLongHold(restMs);
      await checkUsers(copied, client, call); // they may have been changed meanwhile
      const trail = new Trail(copied, copying.copy);
      const found = await v3.whileHeld(move, async () => {
        const now = await v3.read();
        await trail.follow(now);
        await v3.serveV2(move, now.revision);
        return now;
      });
      progress.end();
      printer.line(`v2 has the ${sizeOf(keysOf(found))} of v3, and gateways pass requests on to it`);
      const leased = [...found.nodes.values()].filter(({ isLeased }) => isLeased === true);
      if (leased.length > 0) {
        const names = namesOf({ gone: leased, changed: [] });
        printer.error(`Warning:  in v2 nothing ends ${names}: v3 software has given them leases`);
      }
    } finally {
      progress.end();
    }
    if (!v2.seesAll) {
      printer.error("Warning:  hidden keys that were removed since are still in v2: --data-dir finds them");
    } else if (before.isListed) {
      const cure = "to-v3 takes them along with --data-dir";
      printer.error(`Warning:  v2 keeps its hidden keys, which had not come to v3: ${cure}`);
    }
    printer.error(
      "Warning:  snapshots of etcd have only old keys from now on: back up with kvctl backup again",
    );
  });
}

/** @throws {KvctlError} when clients would be refused while the rest is copied. */
export function refuseLongHold(restMs: number): void {
  if (restMs <= HOLD_MAX_MS) return;
  const effect = `for about ${Math.round(restMs / 1_000)} s gateways would take no write, and keys with a shorter TTL would end`;
  const cure = "try again when less is written, or accept that with --yes";
  throw failure(`nothing was switched: clients change keys as fast as v2 takes them, so ${effect}: ${cure}`);
}

async function planOf({ client, v2 }: Pick<Sides, "client" | "v2">, found: V3Picture): Promise<Plan> {
  const tree = await v2.read();
  const all = stepsTo(found, v2, tree.nodes);
  return {
    tree,
    found,
    steps: v2.seesAll ? all : await sparingHidden(all, client, found),
  };
}

/**
 * Makes v2 like v3, and its index at least as great: a client must not wait for one that was long ago. That comes first, so that
 * clients who have not seen all of v3 find the changes behind what they have seen.
 */
async function copyBack(
  { client, guest, indexKey }: Target,
  { tree, found, steps }: Plan,
  progress: Progress,
  printer: Printer,
): Promise<void> {
  const { nodes, index } = tree;
  await indexKey.raise({ from: index, to: found.index }, progress);
  // One that was killed may have left its own key, which nobody misses.
  const gone = steps.gone.filter(({ path, value }) => value !== null && path !== KEYS_ROOT + INDEX_KEY);
  // v3 has them as they came, so it was v2 where somebody has written since.
  const changed = steps.changed.filter(({ path, value }) => {
    const old = nodes.get(path)?.value ?? null;
    return old !== null && old !== value && (found.nodes.get(path)?.revision ?? 0) <= found.switchedAt;
  });
  if (gone.length + changed.length > 0) {
    progress.end();
    // A program that was forgotten when the others went to gateways still writes here, and v2 keeps no old values.
    const names = namesOf({ gone, changed });
    printer.error(`Warning:  v2 loses ${names}: removed from v3, or written to v2 itself since the move`);
  }
  const revived = revivedBy(steps, { tree, found });
  if (revived.length > 0) {
    progress.end();
    const names = namesOf({ gone: [], changed: revived });
    printer.error(`Warning:  v2 gets ${names}: removed from v2 itself since the move, or of v3 software`);
  }
  await write(
    { client, guest },
    withRewritten(steps, found, ({ revision }) => revision > found.switchedAt),
    progress,
  );
}

/** The same for what has changed in v3 between two pictures. */
async function follow(
  { client, guest, v2, indexKey }: Target,
  { from, to }: { readonly from: V3Picture; readonly to: V3Picture },
  progress: Progress,
): Promise<void> {
  await indexKey.raise({ from: await v2.index(), to: to.index }, progress);
  const steps = differenceOf(keysOf(to), keysOf(from), unixNanos());
  const isNew = ({ path, revision }: V3Node): boolean => revision !== from.nodes.get(path)?.revision;
  await write({ client, guest }, withRewritten(steps, to, isNew), progress);
}

/**
 * With keys that were written meanwhile and are as before again: who has only seen another value has to hear of it. So nobody's
 * heartbeat is missing either, however short the TTL.
 */
export function withRewritten(
  { gone, changed }: Difference,
  { nodes }: Pick<V3Picture, "nodes">,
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
 * What v2 has, with the ends that its nodes have in v3. v2 is told seconds, and counts them by the clock of the member that was
 * asked: where that differs from the one here by seconds, so do the ends, however often they are written.
 */
export function withEndsOf(wanted: NodeMap, there: NodeMap): NodeMap {
  const alike = new Map<string, MovedNode>();
  for (const [path, node] of there) {
    const expiration = wanted.get(path)?.expiration ?? null;
    alike.set(path, expiration === null || node.expiration === null ? node : { ...node, expiration });
  }
  return alike;
}

async function write(
  { client, guest }: Pick<Sides, "client" | "guest">,
  { gone, changed }: Difference,
  progress: Progress,
): Promise<void> {
  await removeNodes(client, gone);
  let count = 0;
  await writeEntries(client, changed.map(entryOf), {
    root: "",
    guest,
    concurrency: CONCURRENCY,
    patienceMs: IMPORT_PATIENCE_MS,
    onWritten: () => progress.show(`${++count} of ${changed.length} ...`),
  });
}

function stepsTo(found: V3Picture, { seesAll }: V2Reader, nodes: NodeMap): Difference {
  const [wanted, there] = [
    keysOf(found),
    new Map([...nodes].filter(([path]) => path.startsWith(`${KEYS_ROOT}/`))),
  ];
  if (seesAll) {
    const steps = differenceOf(wanted, there, unixNanos());
    return found.isListed ? sparing(steps, there, found) : steps;
  }
  // Servers print bytes that are no text as U+FFFD.
  const listed = [...wanted.values()].map((node) => ({ ...node, value: node.value?.toWellFormed() ?? null }));
  const shown = new Map(listed.map((node) => [node.path, node]));
  const { gone, changed } = differenceOf(shown, there, unixNanos());
  return { gone, changed: changed.map((node) => wanted.get(node.path) ?? node) };
}

/**
 * Where the keys had come to v3 by a listing, what it does not show is in v2 alone: hidden keys, and bytes that are no text. Only
 * what was written to v3 since takes their place.
 */
function sparing(
  { gone, changed }: Difference,
  there: NodeMap,
  { nodes, switchedAt }: V3Picture,
): Difference {
  return {
    gone: gone.filter(({ path }) => hasCome(path)),
    changed: changed.filter(({ path }) => {
      const old = there.get(path);
      if (old === undefined || (nodes.get(path)?.revision ?? 0) > switchedAt) return true;
      return hasCome(path) && (old.value ?? "").isWellFormed();
    }),
  };
}

/**
 * The same for who sees only a listing. Hidden keys that nobody has written since the switch are copies of v2's, which may have newer
 * ones by now.
 */
async function sparingHidden(
  { gone, changed }: Difference,
  client: Client,
  { nodes, switchedAt }: V3Picture,
): Promise<Difference> {
  const wanted: MovedNode[] = [];
  for (const node of changed) {
    const isOld = !isListed(node.path) && (nodes.get(node.path)?.revision ?? 0) <= switchedAt;
    if (!isOld || !(await isTaken(client, node.path))) wanted.push(node);
  }
  return { gone, changed: wanted };
}

/** Whether v2 has something there, or a file above it. Hidden keys answer who knows their names. */
async function isTaken({ keys }: Client, path: string): Promise<boolean> {
  try {
    return (await keys.find(keyOf(path), { quorum: true })) !== null;
  } catch (error) {
    if (error instanceof EtcdError && error.errorCode === EtcdErrorCode.NotDirectory) return true;
    throw error;
  }
}

function hasCome(path: string): boolean {
  return isListed(path) && path.isWellFormed();
}

/** Clients' keys; users and roles stay where they are. */
function keysOf({ nodes }: V3Picture): ReadonlyMap<string, MovedNode> {
  const keys = new Map<string, MovedNode>();
  // v2 has no directories that only follow from what is in them.
  for (const { path, value, expiration } of nodes.values())
    if (path.startsWith(`${KEYS_ROOT}/`)) keys.set(path, { path, value, expiration });
  return keys;
}

/** What ends gets the time that is left when it is written: thousands of others may come before it. */
export function entryOf({ path, value, expiration }: MovedNode): Entry {
  return {
    key: keyOf(path),
    value,
    get ttl() {
      if (expiration === null) return null;
      const left = expiration - unixNanos();
      return Math.max(0, Number((left + NANOS_PER_SECOND - 1n) / NANOS_PER_SECOND));
    },
  };
}
