// Declares `exec`.

import type { Command } from "../cli/command.ts";

export const exec: Command = {
  name: "exec",
  usage: "DIR… -- COMMAND [ARGUMENTS…]",
  summary: "run a command with keys as environment variables",
  example: "kvctl exec /config/shared /config/web -- ./server",
  isRead: true,
  flags: [
    { name: "allow-env", kind: "texts", help: "allow this variable, although it can load code" },
    { name: "hidden", kind: "texts", help: "also pass this hidden key, relative to DIR; may be repeated" },
    { name: "wait", kind: "duration", help: "retry for this long if kv is unavailable (default: try once)" },
  ],
  takesProgram: true,
  run: async (call) => (await import("../exec/exec.ts")).runExec(call),
};
