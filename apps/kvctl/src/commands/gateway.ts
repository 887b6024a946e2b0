// `gateway` migrates keys between etcd's v2 and v3 APIs and switches the running gateways (`kvd --gateway`).

import { argumentError } from "../errors/kvctl-error.ts";
import type { Flag } from "../flags/flags.ts";
import type { Command, CommandGroup } from "../cli/command.ts";

const COMMON: readonly Flag[] = [
  { name: "prefix", kind: "text", help: "v3 key prefix; must match the gateways' --gateway-prefix" },
  {
    name: "data-dir",
    kind: "text",
    help: "read v2 data from this member's data directory, including hidden keys, users and roles",
  },
  { name: "wal-dir", kind: "text", help: "with --data-dir: the dedicated WAL directory, if any" },
];

const toV3: Command = {
  name: "to-v3",
  usage: "",
  summary: "copy v2 keys to v3, verify the copy, and switch gateways to v3",
  example: "kvctl gateway to-v3 --data-dir /var/lib/etcd",
  flags: [
    ...COMMON,
    { name: "from", kind: "text", help: "comma-separated client URLs of another cluster to copy from" },
    { name: "delete", kind: "boolean", help: "delete keys that exist only in v3" },
    {
      name: "overwrite",
      kind: "boolean",
      help: "proceed even if v3 keys changed since the last migration, or most are missing from v2",
    },
    { name: "no-gateway", kind: "boolean", help: "proceed even if no gateway has used this --prefix yet" },
    {
      name: "open-v3",
      kind: "boolean",
      help: "proceed even if authentication is enabled in v2 but not in etcd's v3 API",
    },
  ],
  run: async (call) => {
    if (call.words.length > 0) throw argumentError("unexpected argument: this command migrates all keys");
    return (await import("../migration/to-v3.ts")).moveToV3(call);
  },
};

const toV2: Command = {
  name: "to-v2",
  usage: "",
  summary: "copy migrated keys back to v2, and switch gateways to forward requests to the v2 API",
  example: "kvctl gateway to-v2 --data-dir /var/lib/etcd",
  flags: [
    ...COMMON,
    {
      name: "overwrite",
      kind: "boolean",
      help: "proceed even if v2 keys changed since the migration, or most are missing from v3",
    },
    {
      name: "other-users",
      kind: "boolean",
      help: "proceed even if users, roles or passwords differ between v2 and the gateways",
    },
    { name: "yes", kind: "boolean", help: "proceed even if gateways would temporarily reject writes" },
  ],
  run: async (call) => {
    if (call.words.length > 0) throw argumentError("unexpected argument: this command migrates all keys");
    return (await import("../migration/to-v2.ts")).moveToV2(call);
  },
};

const clearV2: Command = {
  name: "clear-v2",
  usage: "",
  summary: "delete the remaining v2 data after migrating to v3, as etcd 3.6 requires",
  example: "kvctl gateway clear-v2 --data-dir /var/lib/etcd",
  flags: [
    ...COMMON,
    { name: "no-gateway", kind: "boolean", help: "proceed even if no gateway is running" },
    { name: "discard", kind: "boolean", help: "also delete keys that were never migrated to v3" },
    { name: "yes", kind: "boolean", help: "skip the confirmation prompt" },
  ],
  run: async (call) => {
    if (call.words.length > 0) throw argumentError("unexpected argument: this command removes all v2 keys");
    return (await import("../migration/clear-v2.ts")).clearV2(call);
  },
};

export const gateway: CommandGroup = {
  name: "gateway",
  summary: "migrate keys between etcd's v2 API and the v3 keys that kvd --gateway serves",
  commands: [toV3, toV2, clearV2],
};
