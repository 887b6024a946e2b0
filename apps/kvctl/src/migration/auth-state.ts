// Determines whether authentication is enabled on the gateways and in the v2 API. A migration must not
// disable it.

import { ClientError, EtcdError } from "@kv/client";
import type { Client } from "@kv/client";
import type { V3Snapshot } from "@kv/gateway/internal";

/** The role that exists without being created. */
export const BUILT_IN_ROLE = "root";

/**
 * Reports whether gateways enforce the users stored in v3. After a rollback those users are stale, and using
 * them could restore revoked permissions.
 */
export function isAuthEnabled({ servesV2, nodes }: V3Snapshot): boolean {
  return !servesV2 && nodes.get("/2/enabled")?.value === "true";
}

/**
 * Reports whether v2 authentication is enabled. Returns false if the server lacks that API; reading the keys
 * reports it later.
 */
export async function isAuthOn({ auth }: Client): Promise<boolean> {
  try {
    return await auth.isEnabled();
  } catch (error) {
    if (error instanceof EtcdError || (error instanceof ClientError && error.code === "E_BAD_RESPONSE"))
      return false;
    throw error;
  }
}
