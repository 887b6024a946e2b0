// `gateway clear-v2`: removes what the v2 API still holds when gateways serve v3. etcd 3.6 does not start with it.

import type { Client } from "@kv/client";
import type { Call } from "../commands/command.ts";
import type { ExitCode } from "../exit-codes.ts";
import type { Printer } from "../print.ts";
import { refuseToClear, servesMoved } from "./losses.ts";
import type { Both } from "./losses.ts";
import { refuseNoGateway, refuseUnnamedPrefix } from "./prefixes.ts";
import { failure, namesOf, removeNodes, sizeOf, withSides } from "./sides.ts";
import type { Sides } from "./sides.ts";
import { BUILT_IN_ROLE } from "./users.ts";
import { KEYS_ROOT, requireV2 } from "./v2-tree.ts";
import type { V2Node, V2Reader, V2Tree } from "./v2-tree.ts";

export function clearV2(call: Call): Promise<ExitCode> {
  return withSides(call, async (sides) => {
    await requireV2(sides.client);
    const move = await sides.v3.begin(); // nobody takes them back meanwhile
    try {
      await clear(call, sides);
    } finally {
      await move[Symbol.asyncDispose]();
    }
  });
}

async function clear(call: Call, sides: Sides): Promise<void> {
  const { printer, flags, confirm } = call;
  const { client, v2 } = sides;
  let both = await readIfSafe(call, sides);
  warnOfLoss(both, v2, printer);
  const ask = flags.has("yes") ? null : confirm();
  if (ask !== null) {
    // With the server, as `rm --recursive` does: a variable that was left over leads to another cluster.
    const where = client.endpoints[0] ?? "";
    if (!(await ask(`At ${where}: Remove ${allOf(both.tree)}? [y/N] `))) throw failure("nothing was removed");
    const { index } = both.tree;
    both = await readIfSafe(call, sides); // the question may have stood for hours
    if (both.tree.index !== index) warnOfLoss(both, v2, printer);
  }
  await removeNodes(client, keysIn(both.tree));
  await removeUsers(client);
  printer.line(`removed ${allOf(both.tree)}`);
  if (!v2.seesAll) printer.error("Warning:  hidden keys may be left: --data-dir finds them");
}

/** @throws {KvctlError} while somebody may need v2 */
async function readIfSafe(call: Call, { v2, v3 }: Sides): Promise<Both> {
  const found = await v3.read();
  refuseUnnamedPrefix(found, call);
  if (!servesMoved(found)) throw failure("gateways do not serve v3: to-v3 comes first");
  refuseNoGateway(found, call, "nothing was removed");
  const both = { tree: await v2.read(), found };
  if (!call.flags.has("discard")) refuseToClear(both);
  return both;
}

function warnOfLoss({ tree, found }: Both, { seesAll }: V2Reader, printer: Printer): void {
  const { switchedAt, nodes: served } = found;
  const keys = keysIn(tree);
  // A program that was forgotten when the others went to gateways still writes here, and nobody else has that.
  const own = keys.filter(({ path, value }) => value !== null && !served.has(path));
  if (own.length > 0) {
    const names = namesOf({ gone: own, changed: [] });
    printer.error(`Warning:  only v2 has ${names}: removed from v3, or never moved there`);
  }
  // v3 has them as they came, so it was v2 where somebody has written since.
  const changed = keys.filter(({ path, value }) => {
    const copy = served.get(path);
    if (value === null || copy === undefined || copy.value === null || copy.revision > switchedAt)
      return false;
    return value !== (seesAll ? copy.value : copy.value.toWellFormed());
  });
  if (changed.length > 0) {
    const names = namesOf({ gone: [], changed });
    printer.error(`Warning:  v2 has other values of ${names}: written there since the move, and not in v3`);
  }
  if (found.isListed && !seesAll) {
    const loss = "hidden keys in these directories go, too, and have never come to v3";
    printer.error(`Warning:  ${loss}: --data-dir names them`);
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
