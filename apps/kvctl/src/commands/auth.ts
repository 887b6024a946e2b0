// `auth init|enable|disable|rotate-key`.

import { init } from "./auth-init.ts";
import { authCommand, noArguments } from "./auth-command.ts";
import type { CommandGroup } from "../cli/command.ts";

/** Patterns that match all keys. etcd 2.1 gave the guest role the second form. */
const ALL_KEYS = ["/*", "*"];

const enable = authCommand({
  name: "enable",
  usage: "",
  summary: "enable authentication and deny guests; requires the root user",
  example: "kvctl auth enable",
  read: noArguments,
  run: async ({ client, signal }, _input, printer) => {
    const { read, write } = await client.auth.enable({ signal });
    const open = ALL_KEYS.filter((pattern) => read.includes(pattern) || write.includes(pattern));
    if (open.length > 0) {
      printer.warn(
        "the existing guest role gives unauthenticated clients access to all keys. To revoke that:" +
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
