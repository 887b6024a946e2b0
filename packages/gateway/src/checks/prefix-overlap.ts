// Detects gateways that use a prefix such as `/v2`. Their keys and users lie inside the range of an
// unprefixed gateway, which would expose them without a password.

import { bytesToText } from "@kv/store";
import { GatewayError } from "../errors.ts";
import type { EtcdClient } from "../etcd/client.ts";
import { KEYS_ROOT, Layout } from "../layout.ts";
import { pagesOf } from "../cache/load.ts";
import { PageSize } from "../cache/page-size.ts";

const CONTROL_KEY = /^(.+?)\.kvd\/(?:serves$|offset$|op$|gateways\/|d\/|2\/enabled$)/s;

const LAYOUT = new Layout("");

/**
 * Returns the prefix of the gateways that own this control key, or null if it is not a prefixed control key.
 */
export function prefixOfControlKey(key: string): string | null {
  return CONTROL_KEY.exec(key)?.[1] ?? null;
}

/**
 * Throws if prefixed gateways use this etcd. Call it if no prefix was configured. The check passes if
 * unprefixed gateways are running or have left control keys, so that a prefixed gateway added later cannot
 * block their restart.
 *
 * @throws {GatewayError} E_PREFIX
 * @throws {RpcError}
 */
export async function assertNoPrefixedGateways(client: Pick<EtcdClient, "range">): Promise<void> {
  const files = LAYOUT.filesBelow(KEYS_ROOT);
  const { count } = await client.range({ key: LAYOUT.all.key, end: files.key, countOnly: true });
  if (count > 0) return;
  for await (const page of pagesOf(client, { ...files, keysOnly: true }, 0, new PageSize())) {
    const prefix = page
      .map(({ key }) => prefixOfControlKey(bytesToText(key)))
      .find((found) => found !== null);
    if (prefix === undefined) continue;
    const hint = `to join them, set --gateway-prefix=${prefix}; to run without a prefix, pass --gateway-prefix= on the command line`;
    throw new GatewayError(
      "E_PREFIX",
      `gateways with the prefix ${prefix} use this etcd or have left keys below ${prefix}.kvd/, and this gateway would expose their keys and users: ${hint}`,
    );
  }
}
