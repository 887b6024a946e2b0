// Prints an exported directory as a configuration file, for `export --format`.

import { nullOnFailure } from "../errors/format-error.ts";
import type { Call } from "../cli/command.ts";
import type { Session } from "../connection/session.ts";
import type { Entry, FileFormat } from "../dump/format.ts";
import { formatFile } from "./formats.ts";
import { HAS_HIDDEN_KEYS, VERSION_KEY } from "./reconcile.ts";
import { rootOf } from "../tree/key-path.ts";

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

/** Warns if `apply` has stored keys in `root` that no listing returns. */
export async function warnAboutHiddenKeys(
  { printer }: Call,
  { client, signal }: Session,
  root: string,
): Promise<void> {
  // The export is complete, so a failure of this probe must not fail it.
  const version = await client.keys.find(rootOf(root) + VERSION_KEY, { signal }).catch(nullOnFailure);
  if (version?.node.value === HAS_HIDDEN_KEYS)
    printer.warn(
      "apply has stored hidden keys here, whose names start with _; to export them, use --data-dir and --hidden",
    );
}
