// The command table, in help order.

import { apply } from "./commands/apply.ts";
import { auth } from "./commands/auth.ts";
import { backup, restore } from "./commands/backup.ts";
import { cluster } from "./commands/cluster.ts";
import { clusterHealth } from "./commands/cluster-health.ts";
import type { Command, CommandGroup } from "./commands/command.ts";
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
import { du, quota, top } from "./usage/commands.ts";
import { history, rollback } from "./history/commands.ts";
import { tls } from "./pki/commands.ts";
import { lock, register } from "./holders/commands.ts";
import { exec } from "./exec/command.ts";
import { pull } from "./pull/command.ts";
import { dns } from "./dns/command.ts";
import { lease } from "./transactions/lease.ts";
import { txn } from "./transactions/txn.ts";
import { data } from "./data/data-commands.ts";

/** The commands by job, keyed by their heading in help. */
export const SECTIONS: Readonly<Record<string, readonly (Command | CommandGroup)[]>> = {
  "Read and write keys": [get, ls, set, mk, update, rm, mkdir, setdir, updatedir, rmdir, watch, txn, lease],

  "Manage configuration": [apply, diff, exportCommand, importCommand, history, rollback],

  "Run programs": [lock, register, exec, pull, dns, execWatch],

  "Operate a cluster": [cluster, clusterHealth, member, top, du, quota],

  "Control access": [user, role, auth, tls],

  "Back up, recover and migrate": [backup, restore, data, gateway],

  "Other commands": [completionOf(() => COMMANDS)],
};

export const COMMANDS: readonly (Command | CommandGroup)[] = Object.values(SECTIONS).flat();
