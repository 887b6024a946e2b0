// The `cluster` command group.

import { status } from "../cluster/status.ts";
import { upgrade } from "../cluster/upgrade.ts";
import { verify } from "../cluster/verify.ts";
import { init } from "./pki.ts";
import type { CommandGroup } from "../cli/command.ts";

export const cluster: CommandGroup = {
  name: "cluster",
  summary: "inspect and manage the cluster as a whole",
  commands: [init, status, verify, upgrade],
};
