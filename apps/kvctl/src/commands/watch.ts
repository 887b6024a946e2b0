// `watch` prints the next event, or all events with --forever.

import { argumentError } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import { keyArgument } from "../cli/arguments.ts";
import type { Call, Command } from "../cli/command.ts";
import { WATCH_FLAGS, isDirectoryEvent, watchedEvents } from "./watched-events.ts";
import type { ChangeEvent } from "./watched-events.ts";

export const watch: Command = {
  name: "watch",
  usage: "KEY",
  summary: "wait for a change of a key and print it",
  example: "kvctl watch --recursive --forever --resume /config",
  hasJson: true,
  flags: [
    { name: "forever", short: "f", kind: "boolean", help: "keep watching until interrupted" },
    { name: "count", kind: "integer", help: "exit after this many changes (default: 1)" },
    ...WATCH_FLAGS,
  ],
  hasTable: true,
  run: async (call) => {
    const { flags, globals, printer } = call;
    keyArgument(call); // validate before printing the headings
    const limit = countFlag(call);
    let count = 0;
    if (globals.table) printer.line(tableLine(HEADINGS));
    if (globals.output === "json" && flags.has("recursive"))
      printer.warn("as in etcdctl, a line that is not JSON precedes each event; filter with grep '^{'");
    for await (const event of watchedEvents(call)) {
      if (globals.table) printer.line(tableLine(rowOf(event)));
      else {
        if (isDirectoryEvent(event)) continue;
        if (flags.has("recursive")) printer.line(`[${event.action}] ${event.node.key}`);
        printer.result(event, globals.output);
      }
      if (++count === limit) break;
    }
  },
};

/** Returns the number of events to print, or Infinity with --forever. */
function countFlag({ flags }: Call): number {
  const count = flags.integer("count") ?? (flags.has("forever") ? Number.POSITIVE_INFINITY : 1);
  if (count < 1) throw argumentError("--count must be at least 1");
  return count;
}

const HEADINGS = ["INDEX", "ACTION", "TYPE", "TTL", "KEY", "VALUE"];
/** Fixed column widths for typical values, because future rows are unknown. */
const WIDTHS = [10, 16, 4, 6, 30];

function tableLine(cells: readonly string[]): string {
  return cells
    .map((cell, column) => onOneLine(cell).padEnd(WIDTHS[column] ?? 0))
    .join("  ")
    .trimEnd();
}

/** Builds a table row. A deleted or expired key shows its previous value. */
function rowOf(event: ChangeEvent): readonly string[] {
  const { action, node, prevNode } = event;
  const type = isDirectoryEvent(event) ? "dir" : "file";
  const value = node.value ?? prevNode?.value ?? "";
  return [String(node.modifiedIndex), action, type, String(node.ttl ?? ""), node.key, value];
}
