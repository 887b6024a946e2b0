import type { Command } from "../../testing/harness/server-process.ts";

/** Wraps a command in taskset. If `cpus` is null, returns it unchanged. */
export function pinned(cpus: string | null, command: Command): Command {
  return cpus === null ? command : ["taskset", "--cpu-list", cpus, ...command];
}
