// `ls` prints the keys of a directory, one per line, depth first.

import type { Node } from "@kv/client";
import { argumentError } from "../errors/kvctl-error.ts";
import { shellWord } from "../io/shell-quote.ts";
import type { Call, Command } from "../cli/command.ts";
import { READ_FLAGS, staleFlag } from "../cli/arguments.ts";
import { readKey } from "../tree/read-key.ts";
import { REPLACEMENT_CHARACTER } from "../tree/read-tree.ts";
import { walk } from "../tree/walk.ts";

export const ls: Command = {
  name: "ls",
  usage: "[KEY]",
  summary: "list the keys of a directory",
  example: "kvctl ls --recursive --sort /config",
  hasJson: true,
  isRead: true,
  flags: [
    { name: "sort", kind: "boolean", help: "sort by key" },
    { name: "recursive", short: "r", kind: "boolean", help: "list subdirectories recursively" },
    { name: "p", kind: "boolean", help: "append a slash to directories" },
    ...READ_FLAGS,
    { name: "limit", kind: "integer", help: "list at most this many keys, sorted" },
    { name: "after", kind: "text", help: "list the keys after this one, sorted" },
  ],
  hasTable: true,
  run: async (call) => {
    const { words, flags, globals, printer, connect } = call;
    if (flags.integer("limit") !== undefined || flags.text("after") !== undefined) return listPage(call);
    const options = { recursive: flags.has("recursive"), sorted: flags.has("sort"), stale: staleFlag(call) };
    await using session = await connect({ needsQuorum: !options.stale });
    const { node, isExact } = await readKey(session, words[0] ?? "/", options);
    const nodes = [...walk(node)].slice(node.dir ? 1 : 0);
    const hasValues = globals.table || globals.output === "json";
    if (!isExact && (hasValues || nodes.some(({ key }) => key.includes(REPLACEMENT_CHARACTER))))
      printer.warn("the listing may contain non-UTF-8 bytes, which this server replaces with U+FFFD");
    if (globals.output === "json") return printer.json({ nodes: nodes.map(jsonOf), more: false });
    if (globals.table) {
      const { formatTable } = await import("../io/table.ts");
      printer.text(formatTable(HEADINGS, nodes.map(rowOf)));
      return;
    }
    const slash = flags.has("p") ? "/" : "";
    for (const { key, dir } of nodes) printer.line(dir ? key + slash : key);
  },
};

/** Prints one page of a listing. An empty --after starts at the beginning, which simplifies shell loops. */
async function listPage(call: Call): Promise<void> {
  const { words, flags, globals, printer, connect } = call;
  const stale = staleFlag(call);
  const limit = flags.integer("limit");
  if (limit !== undefined && limit < 1) throw argumentError("--limit must be at least 1");
  await using session = await connect({ lists: true });
  const hasDetails = globals.table || globals.output === "json";
  const page = session.client.keys.list(words[0] ?? "/", {
    recursive: flags.has("recursive"),
    limit,
    after: flags.text("after") || undefined,
    values: hasDetails,
    stale,
    signal: session.signal,
  });
  printer.neverBlock(); // the server closes a listing that waits too long for its reader
  const nodes: Node[] = [];
  let last = "";
  for await (const node of page) {
    last = node.key;
    if (hasDetails) nodes.push(node);
    else printer.line(node.dir && flags.has("p") ? `${node.key}/` : node.key);
  }
  if (globals.table) printer.text((await import("../io/table.ts")).formatTable(HEADINGS, nodes.map(rowOf)));
  else if (hasDetails) printer.json({ nodes: nodes.map(jsonOf), more: page.more });
  if (page.more) printer.hint(`More keys follow. Continue with --after ${shellWord(last)}`);
}

const HEADINGS = ["KEY", "TYPE", "VALUE", "TTL", "CREATED", "MODIFIED"];

function jsonOf({ key, value, dir, ttl, createdIndex, modifiedIndex }: Node): object {
  return {
    key,
    dir,
    value: dir ? null : (value ?? ""),
    ttl,
    createdIndex,
    modifiedIndex,
  };
}

/** Builds a table row. Directories get a trailing slash, as with -p. */
function rowOf({ key, value, dir, ttl, createdIndex, modifiedIndex }: Node): readonly string[] {
  return [
    dir ? `${key}/` : key,
    dir ? "dir" : "file",
    value ?? "",
    String(ttl ?? ""),
    String(createdIndex),
    String(modifiedIndex),
  ];
}
