// Declares `lock` and `register`.

import type { Command } from "../cli/command.ts";

export const lock: Command = {
  name: "lock",
  usage: "DIR -- COMMAND [ARGUMENTS…]",
  summary: "run a command while holding a lock",
  example: "kvctl lock --wait 0 /locks/report -- ./report.sh",
  flags: [
    { name: "ttl", kind: "duration", help: "time until a crashed holder's lock expires (default: 15s)" },
    {
      name: "wait",
      kind: "duration",
      help: "exit with 75 after this long; 0 tries once (default: no limit)",
    },
    {
      name: "remove-empty-dir",
      kind: "boolean",
      help: "remove DIR afterwards, unless another client waits (default: true)",
    },
  ],
  takesProgram: true,
  run: async (call) => (await import("../holders/lock.ts")).runLock(call),
};

export const register: Command = {
  name: "register",
  usage: "KEY VALUE [-- COMMAND [ARGUMENTS…]]",
  summary: "keep a key while a service runs and is healthy",
  example: "kvctl register /services/web/a 10.0.0.1:8000 -- gunicorn app:app",
  flags: [
    { name: "ttl", kind: "duration", help: "time until the key expires if kvctl crashes (default: 10s)" },
    { name: "drain", kind: "duration", help: "time between deleting the key and stopping the command" },
    { name: "check-http", kind: "text", help: "health check: a GET of this URL returns 2xx or 3xx" },
    { name: "check-tcp", kind: "text", help: "health check: this HOST:PORT accepts a connection" },
    { name: "check-cmd", kind: "text", help: "health check: this shell command exits with 0" },
  ],
  takesProgram: true,
  run: async (call) => (await import("../holders/register.ts")).runRegister(call),
};
