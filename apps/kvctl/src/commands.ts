// The command table, in help order.

import { apply } from "./commands/apply.ts";
import { auth } from "./commands/auth.ts";
import { backup, restore } from "./commands/backup.ts";
import { cluster, clusterHealth } from "./commands/cluster.ts";
import type { Command, CommandGroup } from "./cli/command.ts";
import { completionOf } from "./commands/completion.ts";
import { diff } from "./commands/diff.ts";
import { execWatch } from "./commands/exec-watch.ts";
import { exportCommand } from "./commands/export.ts";
import { gateway } from "./commands/gateway.ts";
import { get } from "./commands/get.ts";
import { importCommand } from "./commands/import.ts";
import { ls } from "./commands/ls.ts";
import { member } from "./commands/member.ts";
import { rm, rmdir } from "./commands/rm.ts";
import { role } from "./commands/role.ts";
import { user } from "./commands/user.ts";
import { watch } from "./commands/watch.ts";
import { mk, mkdir, set, setdir, update, updatedir } from "./commands/write.ts";
import { du, quota, top } from "./commands/usage.ts";
import { history, rollback, undo } from "./commands/history.ts";
import { tls } from "./commands/pki.ts";
import { lock, register } from "./commands/holders.ts";
import { exec } from "./commands/exec.ts";
import { pull } from "./commands/pull.ts";
import { dns } from "./commands/dns.ts";
import { lease } from "./commands/lease.ts";
import { txn } from "./commands/txn.ts";
import { data } from "./commands/data.ts";

/** The commands by job, keyed by their heading in help. */
export const SECTIONS: Readonly<Record<string, readonly (Command | CommandGroup)[]>> = {
  "Read and write keys": [get, ls, set, mk, update, rm, mkdir, setdir, updatedir, rmdir, watch, txn, lease],

  "Manage configuration": [apply, diff, exportCommand, importCommand, undo, history, rollback],

  "Run programs": [lock, register, exec, pull, dns, execWatch],

  "Operate a cluster": [cluster, clusterHealth, member, top, du, quota],

  "Control access": [user, role, auth, tls],

  "Back up, recover and migrate": [backup, restore, data, gateway],

  "Other commands": [completionOf(() => COMMANDS)],
};

export const COMMANDS: readonly (Command | CommandGroup)[] = Object.values(SECTIONS).flat();
