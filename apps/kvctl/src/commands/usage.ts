// Declares `top`, `du` and `quota`.

import type { Flag } from "../flags/flags.ts";
import type { Command, CommandGroup } from "../cli/command.ts";

const USER_FLAG: Flag = { name: "user", kind: "text", help: "the user whose leases are limited" };

export const top: Command = {
  name: "top",
  usage: "",
  summary: "show each user's requests, bytes, watches and leases",
  example: "kvctl top",
  flags: [{ name: "once", kind: "boolean", help: "print once, even on a terminal" }],
  hasJson: true,
  hasTable: true,
  run: async (call) => (await import("../usage/reports.ts")).printTop(call),
};

export const du: Command = {
  name: "du",
  isRead: true,
  usage: "[DIR]",
  summary: "show the keys and memory under each child of a directory",
  example: "kvctl du /app",
  flags: [],
  hasJson: true,
  hasTable: true,
  run: async (call) => (await import("../usage/reports.ts")).printDirectory(call),
};

export const quota: CommandGroup = {
  name: "quota",
  summary: "limit a directory's memory or a user's leases",
  commands: [
    {
      name: "set",
      usage: "[DIR SIZE]",
      summary: "limit DIR to SIZE, or --user to a number of --leases",
      example: "kvctl quota set /app 50MiB",
      flags: [USER_FLAG, { name: "leases", kind: "integer", help: "the most leases that --user may hold" }],
      hasJson: true,
      run: async (call) => (await import("../usage/quotas.ts")).setQuota(call),
    },
    {
      name: "list",
      isRead: true,
      usage: "",
      summary: "list the quotas and their use",
      example: "kvctl quota list",
      flags: [],
      hasJson: true,
      hasTable: true,
      run: async (call) => (await import("../usage/quotas.ts")).listQuotas(call),
    },
    {
      name: "remove",
      usage: "[DIR]",
      summary: "remove the quota of DIR or of --user",
      example: "kvctl quota remove /app",
      flags: [USER_FLAG],
      hasJson: true,
      run: async (call) => (await import("../usage/quotas.ts")).removeQuota(call),
    },
  ],
};
