// Decides whether a command's errors speak of etcd or of kv.

import type { Product } from "../errors/format-error.ts";
import type { FlagValues } from "../flags/flags.ts";

/** The commands of etcdctl 2.3.8 that connect to a cluster. Scripts compare their errors with etcdctl's. */
const ETCDCTL_COMMANDS: ReadonlySet<string> = new Set([
  ..."get ls set mk update rm mkdir setdir updatedir rmdir watch exec-watch cluster-health".split(" "),
  ...["enable", "disable"].map((name) => `auth ${name}`),
  ...["list", "add", "remove", "update"].map((name) => `member ${name}`),
  ...["add", "get", "list", "remove", "grant", "revoke", "passwd"].map((name) => `user ${name}`),
  ...["add", "get", "list", "remove", "grant", "revoke"].map((name) => `role ${name}`),
]);

/**
 * Returns `etcd` for etcdctl's commands and for those that connect only to etcd, and `kv` for the others. `path` is
 * the command's full name, such as `kvctl member add`.
 */
export function productOf(path: string, flags: FlagValues): Product {
  const name = path.slice(path.indexOf(" ") + 1);
  if (name === "import") return flags.text("snap") !== undefined || flags.has("v3") ? "etcd" : "kv";
  return ETCDCTL_COMMANDS.has(name) || name.startsWith("gateway ") ? "etcd" : "kv";
}
