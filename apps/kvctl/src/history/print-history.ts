// `history` prints each revision of a subtree as a diff, or as one line of JSON.

import type { Call } from "../cli/command.ts";
import { printDifference } from "../dump/difference.ts";
import { contentField } from "../dump/format.ts";
import type { Entry } from "../dump/format.ts";
import { onOneLine } from "../io/escape.ts";
import { formatTime } from "./moment.ts";
import type { Revision, Version } from "./past.ts";
import { readHistory } from "./sources.ts";

/** Runs `kvctl history`. */
export async function printHistory(call: Call): Promise<void> {
  const { flags, globals, printer } = call;
  const print = globals.output === "json" ? printJson : printText;
  const older = flags.has("data-dir") ? "an earlier --backup" : "--data-dir";
  let hasStarted = false;
  await readHistory(call, {
    onStart: (index) => {
      const hint = index === 0 ? "" : `; for older changes, try ${older}`;
      if (hasStarted) printer.warn(`the history has a gap, and continues after index ${index}`);
      else printer.note(`history starts after index ${index}${hint}`);
      hasStarted = true;
    },
    onRevision: (revision, unixMs) => print(revision, unixMs === null ? null : formatTime(unixMs), call),
  });
}

function printText({ index, undoIndex, changes }: Revision, time: string | null, call: Call): void {
  const actions = [...new Set(changes.map(({ action }) => action))].join(", ");
  call.printer.line(
    `index ${index}${time === null ? "" : ` at ${time}`}: ${actions} (undo with --to ${undoIndex})`,
  );
  for (const { key, before, after } of changes)
    printDifference(entryOf(key, before), entryOf(key, after), call, { marksTtls: true });
}

function entryOf(key: string, version: Version | null): Entry | undefined {
  return version === null
    ? undefined
    : { key: onOneLine(key), value: version.value, ttl: version.expires ? 1 : null };
}

function printJson({ index, undoIndex, changes }: Revision, time: string | null, { printer }: Call): void {
  const shown = changes.map((change) => ({
    ...change,
    before: jsonOf(change.before),
    after: jsonOf(change.after),
  }));
  printer.line(JSON.stringify({ index, undoIndex, time, changes: shown }));
}

function jsonOf(version: Version | null): object | null {
  return version === null ? null : { ...contentField(version.value), expires: version.expires };
}
