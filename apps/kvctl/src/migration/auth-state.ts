// Who asks for users: gateways from v3, or the v2 API. Where the keys go, somebody must still ask.

import { ClientError, EtcdError } from "@kv/client";
import type { Client } from "@kv/client";
import type { V3Picture } from "@kv/gateway/moving";

/** It is there without having been made. */
export const BUILT_IN_ROLE = "root";

/** Whether gateways do. After a way back those of v2 may have changed since: v3 would give back what was taken from them. */
export function asksForUsers({ servesV2, nodes }: V3Picture): boolean {
  return !servesV2 && nodes.get("/2/enabled")?.value === "true";
}

/** A server without users, or without the v2 API, is asked for its keys next, and says so itself. */
export async function isAuthOn({ auth }: Client): Promise<boolean> {
  try {
    return await auth.isEnabled();
  } catch (error) {
    if (error instanceof EtcdError || (error instanceof ClientError && error.code === "E_BAD_RESPONSE"))
      return false;
    throw error;
  }
}
