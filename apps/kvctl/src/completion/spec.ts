// The shell-independent table of completion contexts from which all scripts are generated.

import type { Command, CommandGroup } from "../cli/command.ts";
import { HELP_FLAG } from "../flags/flags.ts";
import type { Flag } from "../flags/flags.ts";
import { VERSION_FLAG } from "../flags/global-flags.ts";

export interface Completable {
  readonly globalFlags: readonly Flag[];
  readonly commands: readonly (Command | CommandGroup)[];
}

export const SHELLS = ["bash", "zsh", "fish"] as const;
export type Shell = (typeof SHELLS)[number];

/** A completion context: a position in the command line and what is valid there. */
export interface CompletionContext {
  /**
   * The preceding command words, each followed by a space, such as `member list `. Empty at the top level.
   */
  readonly path: string;
  /** Whether this is a command, whose arguments may precede its flags. */
  readonly isCommand: boolean;
  readonly flags: readonly Flag[];
  readonly words: readonly Word[];
  readonly takesFiles: boolean;
}

/** A subcommand or fixed argument, with its description. */
export interface Word {
  readonly name: string;
  readonly summary: string;
}

/** The value that a flag takes: none, a path, arbitrary text, or one of a list. */
export type FlagValue = "none" | "file" | "any" | readonly string[];

const HELP: Word = { name: "help", summary: "show help for a command" };

const SHELL_WORDS: readonly Word[] = SHELLS.map((name) => ({
  name,
  summary: `completion script for ${name}`,
}));

const OUTPUT_FORMATS = ["simple", "extended", "json", "table"];

/** The flags that take paths. They are listed here because only completion needs the distinction. */
const FILE_FLAGS: ReadonlySet<string> = new Set([
  "cert-file",
  "key-file",
  "ca-file",
  "password-file",
  "snap",
  "file",
  "data-dir",
  "wal-dir",
  "backup-dir",
  "backup-wal-dir",
]);

export function flagValue({ name, kind }: Flag): FlagValue {
  if (kind === "boolean") return "none";
  if (name === "output") return OUTPUT_FORMATS;
  return FILE_FLAGS.has(name) ? "file" : "any";
}

/** Returns a flag's long and short names, without dashes. */
export function flagNames({ name, short }: Flag): readonly string[] {
  return short === undefined ? [name] : [name, short];
}

/** Returns all contexts: the top level, each command and group, and `help`. */
export function contextsOf({ globalFlags, commands }: Completable): readonly CompletionContext[] {
  const groups = commands.filter((command) => "commands" in command);
  return [
    place("", [...commands, HELP], [...globalFlags, VERSION_FLAG, HELP_FLAG]),
    ...commands.flatMap((command) =>
      "commands" in command ? contextsOfGroup(command) : [contextOf(command)],
    ),
    place("help ", commands),
    ...groups.map((group) => place(`help ${group.name} `, group.commands)),
  ];
}

function contextsOfGroup({ name, commands }: CommandGroup): readonly CompletionContext[] {
  return [
    place(`${name} `, [...commands, HELP], [HELP_FLAG]),
    ...commands.map((command) => contextOf(command, `${name} `)),
    place(`${name} help `, commands),
  ];
}

function place(path: string, words: readonly Word[], flags: readonly Flag[] = []): CompletionContext {
  return { path, isCommand: false, flags, words, takesFiles: false };
}

function contextOf({ name, flags, takesFiles }: Command, parent = ""): CompletionContext {
  const words = parent === "" && name === "completion" ? SHELL_WORDS : [];
  return {
    path: `${parent}${name} `,
    isCommand: true,
    flags: [...flags, HELP_FLAG],
    words,
    takesFiles: takesFiles === true,
  };
}
