// Prints an exported directory as a configuration file, for `export --format`.

import type { Call } from "../cli/command.ts";
import type { Entry, FileFormat } from "../dump/format.ts";
import { formatFile } from "./formats.ts";

/** Prints nothing if the format cannot express the entries. */
export async function printFile(
  { flags, printer }: Call,
  entries: readonly Entry[],
  format: Exclude<FileFormat, "jsonl">,
): Promise<void> {
  const options = {
    lists: flags.choice("lists", ["json", "keys"]),
    scalars: flags.choice("scalars", ["typed", "text"]),
    allowedVariables: flags.texts("allow-env"),
  };
  for (const line of await formatFile(entries, format, (text) => printer.warn(text), options))
    printer.line(line);
}
