// `auth init|enable|disable|rotate-key`.

import { ClientError, EtcdError } from "@kv/client";
import type { Session } from "../connection/session.ts";
import { nullOnFailure } from "../errors/format-error.ts";
import { init } from "./auth-init.ts";
import { authCommand, noArguments } from "./auth-command.ts";
import type { CommandGroup } from "../cli/command.ts";

const enable = authCommand({
  name: "enable",
  usage: "",
  summary: "enable authentication; requires the root user",
  example: "kvctl auth enable",
  read: noArguments,
  run: async (session, _input, printer) => {
    const { client, signal } = session;
    const open = await openToGuests(session);
    await client.auth.enable({ signal });
    if (open.length > 0) {
      printer.warn(
        "unauthenticated clients can still read and write all keys through the guest role. To revoke that:" +
          open.map((path) => `\n\tkvctl -u root role revoke guest --path '${path}' --readwrite`).join(""),
      );
    }
    return ["Authentication Enabled"];
  },
});

const disable = authCommand({
  name: "disable",
  usage: "",
  summary: "disable authentication",
  example: "kvctl auth disable -u root",
  read: noArguments,
  run: async ({ client, signal }) => {
    await client.auth.disable({ signal });
    return ["Authentication Disabled"];
  },
});

const rotateKey = authCommand({
  name: "rotate-key",
  usage: "",
  summary: "replace the key that signs v3 tokens; clients then log in again",
  example: "kvctl auth rotate-key -u root",
  read: noArguments,
  run: async ({ client, signal }) => {
    await client.request("POST", "/kv/auth/rotate-key", { idempotent: true, signal });
    return ["Rotated the signing key. All v3 tokens are revoked."];
  },
});

export const auth: CommandGroup = {
  name: "auth",
  summary: "set up, enable or disable authentication",
  commands: [init, enable, disable, rotateKey],
};

/** Patterns that match all keys. etcd 2.1 gave the guest role the second form. */
const ALL_KEYS = ["/*", "*"];

/**
 * Returns the patterns that will let guests write all keys once authentication is enabled. If the guest role
 * is missing, the server creates it with full access, unless the cluster took over etcd 3's data.
 */
async function openToGuests({ client, signal }: Session): Promise<readonly string[]> {
  try {
    const { write } = (await client.auth.role("guest", { signal })).permissions;
    return ALL_KEYS.filter((pattern) => write.includes(pattern));
  } catch (error) {
    if (!(error instanceof EtcdError || error instanceof ClientError)) throw error;
    if (error instanceof ClientError || error.status !== 404) return []; // the enable request will report the error
  }
  const report = await client.features({ signal }).catch(nullOnFailure);
  return report?.features.includes("no-default-guest") === true ? [] : ALL_KEYS.slice(0, 1);
}
