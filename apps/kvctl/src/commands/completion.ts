// `completion SHELL` prints a shell completion script.

import { SHELLS } from "../completion/spec.ts";
import { KvctlError } from "../errors/kvctl-error.ts";
import { GLOBAL_FLAGS } from "../flags/global-flags.ts";
import type { Command, CommandGroup } from "../cli/command.ts";

/** Builds the completion command. `commands` is a function, because the table includes this command. */
export function completionOf(commands: () => readonly (Command | CommandGroup)[]): Command {
  return {
    name: "completion",
    usage: SHELLS.join("|"),
    summary: "print a completion script for a shell",
    example: "kvctl completion bash",
    flags: [],
    run: async ({ words, printer }) => {
      const [name, ...more] = words;
      const shell = SHELLS.find((known) => known === name);
      if (shell === undefined || more.length > 0) {
        throw new KvctlError("E_USAGE", `Error:  specify exactly one shell: ${SHELLS.join(", ")}`);
      }
      const { COMPLETION_SCRIPTS } = await import("../completion/scripts.ts");
      printer.text(COMPLETION_SCRIPTS[shell]({ globalFlags: GLOBAL_FLAGS, commands: commands() }));
    },
  };
}
