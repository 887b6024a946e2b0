// Declares the `cluster` command group and `cluster-health`.

import { noArguments } from "./auth-command.ts";
import { init } from "./pki.ts";
import type { Command, CommandGroup } from "../cli/command.ts";

const status: Command = {
  name: "status",
  usage: "",
  summary: "show each member's role, version, lag and health; fails unless all are healthy",
  example: "kvctl cluster status",
  hasJson: true,
  flags: [],
  hasTable: true,
  run: async (call) => (await import("../cluster/status.ts")).printStatus(call),
};

const verify: Command = {
  name: "verify",
  usage: "",
  summary: "compare the members' state hashes; fails unless all are known and equal",
  example: "kvctl cluster verify",
  hasJson: true,
  flags: [],
  hasTable: true,
  run: async (call) => (await import("../cluster/verify.ts")).verifyCluster(call),
};

const upgrade: Command = {
  name: "upgrade",
  usage: "",
  summary: "permanently raise the feature level, which enables writes that apply once, leases and the v3 API",
  example: "kvctl cluster upgrade",
  flags: [
    { name: "level", kind: "integer", help: "feature level; 1 and 2 mean 3 (default: 4)" },
    { name: "yes", kind: "boolean", help: "do not ask for confirmation" },
  ],
  style: "members",
  run: async (call) => {
    noArguments(call);
    await (await import("../cluster/upgrade.ts")).upgradeCluster(call);
  },
};

export const cluster: CommandGroup = {
  name: "cluster",
  summary: "inspect and manage the cluster as a whole",
  commands: [init, status, verify, upgrade],
};

export const clusterHealth: Command = {
  name: "cluster-health",
  usage: "",
  summary: "check the health of each member",
  example: "kvctl cluster-health --watch --interval 5s",
  hasJson: true,
  flags: [
    { name: "forever", short: "f", kind: "boolean", help: "repeat the check until interrupted" },
    {
      name: "watch",
      kind: "boolean",
      help: "continuously show the leader, term, raft index and latency of each member",
    },
    { name: "interval", kind: "duration", help: "time between checks (default: 10s, or 2s with --watch)" },
  ],
  sync: false,
  hasTable: true,
  run: async (call) => (await import("../cluster/health.ts")).checkHealth(call),
};
