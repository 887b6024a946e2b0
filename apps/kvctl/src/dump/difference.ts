// Prints how a key differs between two states, for `diff`, `apply`, `history` and `rollback`.

import type { Call } from "../cli/command.ts";
import { onOneLine } from "../io/escape.ts";
import { abridge } from "./abridged-value.ts";
import { formatEntry } from "./format.ts";
import type { Entry } from "./format.ts";

/**
 * Prints the previous and the new state of one key. With `marksTtls`, the text shows which of them expire. With
 * `abridges`, it shortens long and binary values.
 */
export function printDifference(
  removed: Entry | undefined,
  added: Entry | undefined,
  { globals, printer }: Pick<Call, "globals" | "printer">,
  { marksTtls = false, abridges = false }: { readonly marksTtls?: boolean; readonly abridges?: boolean } = {},
): void {
  if (globals.output === "json")
    return printer.json({ key: (removed ?? added)?.key, before: stateOf(removed), after: stateOf(added) });
  const print = (sign: string, entry: Entry, color: "red" | "green"): void => {
    const suffix = marksTtls && entry.ttl !== null ? " (expires)" : "";
    const other = (entry === added ? removed : added)?.value ?? undefined;
    const format = (value: string): string => (abridges ? abridge(value, other) : JSON.stringify(value));
    printer.text(`${printer.colorize(`${sign} ${describe(entry, format)}${suffix}`, color)}\n`);
  };
  if (removed !== undefined) print("-", removed, "red");
  if (added !== undefined) print("+", added, "green");
}

/** Returns an entry's `value`, `valueBase64` or `dir`, as in an export. */
function stateOf(entry: Entry | undefined): object | null {
  return entry === undefined ? null : { ...JSON.parse(formatEntry(entry)), key: undefined, ttl: undefined };
}

/** Formats an entry. The root of the subtree is shown as `.`, or as `/` if it is a directory. */
function describe({ key, value }: Entry, format: (value: string) => string): string {
  const name = onOneLine(key);
  return value === null ? `${name}/` : `${name === "" ? "." : name} ${format(value)}`;
}
