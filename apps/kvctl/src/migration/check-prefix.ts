// Guards against a missing or wrong --prefix. Without it, a command would mistake the control keys of
// gateways with a prefix for client keys, and migrate to a keyspace that no gateway serves.

import { prefixOfControlKey } from "@kv/gateway/internal";
import type { Difference, MigrationNode, V3Snapshot } from "@kv/gateway/internal";
import type { Call } from "../cli/command.ts";
import { failure } from "../errors/kvctl-error.ts";
import { keyOf } from "./connections.ts";

/** Requires an explicit --prefix, which may be empty, if gateways with a prefix use this etcd. */
export function checkPrefixGiven({ nodes }: V3Snapshot, { flags }: Call): void {
  const prefix = flags.has("prefix") ? null : prefixIn(nodes.values());
  if (prefix === null) return;
  const hint = `to migrate for them, pass --prefix ${prefix}; for gateways without a prefix, pass --prefix ''`;
  throw failure(`nothing was changed: gateways with the prefix ${prefix} use this etcd: ${hint}`);
}

/**
 * Rejects a prefix that no gateway has used. Keys under a mistyped prefix would be unserved, or exposed by
 * gateways with a shorter one.
 */
export function checkPrefixKnown(found: V3Snapshot, call: Call): void {
  const prefix = call.flags.text("prefix") ?? "";
  if (prefix === "" || found.isMoved || found.servesV2) return;
  checkGatewayRunning(found, call, "nothing was copied");
}

/**
 * Requires a running gateway as proof that the prefix is right. Gateways with another prefix may still
 * forward to v2.
 */
export function checkGatewayRunning({ gatewayCount }: V3Snapshot, { flags }: Call, outcome: string): void {
  if (gatewayCount > 0 || flags.has("no-gateway")) return;
  const prefix = flags.text("prefix") ?? "";
  const which = prefix === "" ? "without a prefix" : `with the prefix ${JSON.stringify(prefix)}`;
  const hint =
    "--prefix must exactly match your --gateway-prefix. If it does, start a gateway or add --no-gateway";
  throw failure(`${outcome}: no gateway is running ${which}: ${hint}`);
}

/**
 * Rejects a copy that would change other gateways' control keys, which determine their keys and users. No
 * flag overrides this.
 */
export function checkControlKeysUntouched({ gone, changed }: Difference): void {
  const prefix = prefixIn([...gone, ...changed]);
  if (prefix === null) return;
  const hint =
    "to migrate for those gateways, pass their --prefix; otherwise remove these keys from v2, and from v3 if no gateway needs them";
  throw failure(`nothing was copied: the copy would change gateway metadata under ${prefix}.kvd/: ${hint}`);
}

function prefixIn(nodes: Iterable<MigrationNode>): string | null {
  for (const { path, value } of nodes) {
    const prefix = value === null ? null : prefixOfControlKey(keyOf(path));
    if (prefix !== null) return prefix;
  }
  return null;
}
