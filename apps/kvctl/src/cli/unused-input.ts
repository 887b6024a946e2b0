// Rejects the parts of a command line that a command would not use.

import type { Command } from "./command.ts";
import { shellWord } from "../io/shell-quote.ts";
import { dashed, usageError } from "../flags/flags.ts";
import type { FlagValues } from "../flags/flags.ts";

/** Returns the most arguments that a synopsis such as `KEY [VALUE]` allows. */
export function argumentLimit(usage: string): number {
  if (/\.{3}|…/.test(usage)) return Infinity;
  return usage.replaceAll(/\[?--\S+(?: [A-Z]\S*)?/g, "").match(/\S+/g)?.length ?? 0;
}

/** Throws E_USAGE if there are more arguments than the command takes. `path` is the command's name. */
export function rejectSurplus({ usage }: Command, path: string, words: readonly string[]): void {
  const surplus = words.slice(argumentLimit(usage));
  if (surplus.length === 0) return;
  const expected = `${path} takes ${usage || "no arguments"}`;
  const hint = usage.includes("VALUE") ? "; quote a value that contains spaces" : "";
  throw usageError(`too many arguments: ${surplus.map(shellWord).join(" ")} (${expected}${hint})`, path);
}

/** Throws E_USAGE if a flag that takes one value has two. `path` is the command's name. */
export function rejectRepeatedFlags(command: Command, path: string, flags: FlagValues): void {
  for (const { name, kind } of command.flags) {
    if (kind !== "texts" && new Set(flags.texts(name)).size > 1)
      throw usageError(`flag ${dashed(name)} is repeated with another value`, path);
  }
}
