// `gateway clear-v2` deletes the remaining v2 data once gateways serve v3. etcd 3.6 does not start while v2
// data exists.

import type { Client } from "@kv/client";
import type { Call } from "../cli/command.ts";
import type { Printer } from "../io/print.ts";
import { checkSafeToClear, servesMigrated } from "./safety-checks.ts";
import type { Snapshots } from "./safety-checks.ts";
import { checkGatewayRunning, checkPrefixGiven } from "./check-prefix.ts";
import { failure } from "../errors/kvctl-error.ts";
import { removeNodes, sizeOf, warnIfAny, withConnections } from "./connections.ts";
import type { Connections } from "./connections.ts";
import { BUILT_IN_ROLE } from "./auth-state.ts";
import { KEYS_ROOT, requireV2 } from "./v2-tree.ts";
import type { V2Node, V2Reader, V2Tree } from "./v2-tree.ts";

export function clearV2(call: Call): Promise<void> {
  return withConnections(call, async (connections) => {
    await requireV2(connections.client);
    const migration = await connections.v3.begin(); // prevents a concurrent rollback
    try {
      await clear(call, connections);
    } finally {
      await migration[Symbol.asyncDispose]();
    }
  });
}

async function clear(call: Call, connections: Connections): Promise<void> {
  const { printer, flags, confirm } = call;
  const { client, v2 } = connections;
  let snapshots = await readIfSafe(call, connections);
  warnOfLoss(snapshots, v2, printer);
  const prompt = flags.has("yes") ? null : confirm();
  if (prompt !== null) {
    // Show the endpoint, because a stale environment variable may point to another cluster.
    const where = client.endpoints[0] ?? "";
    if (!(await prompt(`At ${where}: Remove ${allOf(snapshots.tree)}? [y/N] `)))
      throw failure("nothing was removed");
    const { index } = snapshots.tree;
    snapshots = await readIfSafe(call, connections); // the prompt may have been open for hours
    if (snapshots.tree.index !== index) warnOfLoss(snapshots, v2, printer);
  }
  await removeNodes(client, keysIn(snapshots.tree));
  await removeUsers(client);
  printer.line(`removed ${allOf(snapshots.tree)}`);
  if (!v2.includesHidden) printer.warn("hidden keys may remain; use --data-dir to remove them");
}

/** Reads both sides. Throws if v2 may still be needed. */
async function readIfSafe(call: Call, { v2, v3 }: Connections): Promise<Snapshots> {
  const found = await v3.read();
  checkPrefixGiven(found, call);
  if (!servesMigrated(found)) throw failure("gateways do not serve v3; run to-v3 first");
  checkGatewayRunning(found, call, "nothing was removed");
  const snapshots = { tree: await v2.read(), found };
  if (!call.flags.has("discard")) checkSafeToClear(snapshots);
  return snapshots;
}

function warnOfLoss({ tree, found }: Snapshots, { includesHidden }: V2Reader, printer: Printer): void {
  const { switchedAt, nodes: served } = found;
  const keys = keysIn(tree);
  // A client that was never moved to a gateway may still write here, and v2 has the only copy.
  const own = keys.filter(({ path, value }) => value !== null && !served.has(path));
  warnIfAny(printer, own, (names) => `only v2 has ${names}: deleted from v3, or never migrated`);
  // These keys are unchanged in v3, so the difference comes from a write to v2.
  const changed = keys.filter(({ path, value }) => {
    const copy = served.get(path);
    if (value === null || copy === undefined || copy.value === null || copy.revision > switchedAt)
      return false;
    return value !== (includesHidden ? copy.value : copy.value.toWellFormed());
  });
  warnIfAny(
    printer,
    changed,
    (names) => `v2 has different values for ${names}: written to v2 after the migration, and missing from v3`,
  );
  if (found.isListed && !includesHidden) {
    const loss = "hidden keys in these directories were never migrated to v3 and will also be removed";
    printer.warn(`${loss}; use --data-dir to list them`);
  }
}

function keysIn({ nodes }: V2Tree): readonly V2Node[] {
  return [...nodes.values()].filter(({ path }) => path.startsWith(`${KEYS_ROOT}/`));
}

function allOf({ nodes }: V2Tree): string {
  return `the ${sizeOf(nodes)} of the v2 API, its users and its roles`;
}

async function removeUsers({ auth }: Client): Promise<void> {
  if (await auth.isEnabled()) await auth.disable();
  for (const { name } of await auth.users()) await auth.removeUser(name);
  for (const { name } of await auth.roles()) if (name !== BUILT_IN_ROLE) await auth.removeRole(name);
}
