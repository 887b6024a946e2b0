// `auth init|enable|disable|rotate-key`.

import { ClientError, EtcdError, type Member } from "@kv/client";
import type { Session } from "../connection/session.ts";
import { nullOnFailure } from "../errors/format-error.ts";
import { init } from "./auth-init.ts";
import { authCommand, noArguments } from "./auth-command.ts";
import type { CommandGroup } from "../cli/command.ts";

/** Keeps an unreachable member from delaying `rotate-key`. */
const PROBE_TIMEOUT_MS = 3_000;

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
  run: async (session, _input, printer) => {
    const { client, signal } = session;
    const members = await client.members.list({ signal });
    await client.request("POST", "/kv/auth/rotate-key", { idempotent: true, signal });
    for (const warning of await Promise.all(members.map((member) => backupWarning(session, member))))
      if (warning !== null) printer.warn(warning);
    return ["Rotated the signing key. All v3 tokens are revoked."];
  },
});

export const auth: CommandGroup = {
  name: "auth",
  summary: "set up, enable or disable authentication",
  commands: [init, enable, disable, rotateKey],
};

/** Returns a warning unless a member has `rotate-key`. The release that added it also omits the key from backups. */
async function backupWarning({ client }: Session, { name, id, clientURLs }: Member): Promise<string | null> {
  const reports = await Promise.all(
    clientURLs.map((endpoint) =>
      client.features({ endpoint, timeoutMs: PROBE_TIMEOUT_MS }).catch(nullOnFailure),
    ),
  );
  const report = reports.find((one) => one !== null);
  if (report?.features.includes("rotate-key") === true) return null;
  const cause = report ? "runs kv 1.2 or older, so" : "is unreachable. If it runs kv 1.2,";
  return `member ${name || id} ${cause} its backups will contain the new key: upgrade it, and rotate the key again`;
}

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
