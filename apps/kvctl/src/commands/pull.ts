// Declares `pull`.

import type { Command } from "../cli/command.ts";

export const pull: Command = {
  name: "pull",
  usage: "DIR --to FOLDER",
  summary: "write keys to files, and reload a program",
  example: "kvctl pull /nginx --to /etc/nginx/kv --watch --reload-cmd 'nginx -s reload'",
  isRead: true,
  flags: [
    { name: "to", kind: "text", help: "the folder that gets one file per key" },
    { name: "watch", kind: "boolean", help: "keep the files current until interrupted" },
    { name: "check-cmd", kind: "text", help: "shell command that validates the new files in $KV_DIR" },
    { name: "reload-cmd", kind: "text", help: "shell command to run after files have changed" },
    { name: "cmd-timeout", kind: "duration", help: "kill either command after this long (default: 30s)" },
    {
      name: "mode",
      kind: "text",
      help: "octal permissions of all files (default: unchanged, or 0600 if new)",
    },
    { name: "owner", kind: "text", help: "USER[:GROUP] of new files and directories" },
    { name: "allow-empty", kind: "boolean", help: "delete the files if no keys remain" },
  ],
  run: async (call) => (await import("../pull/pull.ts")).runPull(call),
};
