// `ls` prints the keys of a directory, one per line, depth first.

import type { Node } from "@kv/client";
import type { Command } from "./command.ts";

export const ls: Command = {
  name: "ls",
  usage: "[KEY]",
  summary: "list the keys of a directory",
  flags: [
    { name: "sort", kind: "boolean", help: "sort by key" },
    { name: "recursive", short: "r", kind: "boolean", help: "list subdirectories recursively" },
    { name: "p", kind: "boolean", help: "append a slash to directories" },
    { name: "quorum", short: "q", kind: "boolean", help: "use a linearizable (quorum) read" },
  ],
  hasTable: true,
  run: async ({ words, flags, globals, printer, connect }) => {
    await using session = await connect();
    const { node } = await session.client.keys.get(words[0] ?? "/", {
      recursive: flags.has("recursive"),
      sorted: flags.has("sort"),
      quorum: flags.has("quorum"),
      signal: session.signal,
    });
    if (globals.table) {
      const { formatTable } = await import("../io/table.ts");
      printer.text(formatTable(HEADINGS, [...rowsOf(node)]));
      return;
    }
    const slash = flags.has("p") ? "/" : "";
    for (const key of node.dir ? keysBelow(node, slash) : [node.key]) printer.line(key);
  },
};

function* keysBelow(directory: Node, slash: string): Generator<string> {
  for (const child of directory.nodes ?? []) {
    yield child.dir ? child.key + slash : child.key;
    yield* keysBelow(child, slash);
  }
}

const HEADINGS = ["KEY", "TYPE", "VALUE", "TTL", "CREATED", "MODIFIED"];

function* rowsOf(listed: Node): Generator<readonly string[]> {
  if (!listed.dir) yield rowOf(listed);
  for (const child of listed.nodes ?? []) {
    if (child.dir) yield rowOf(child);
    yield* rowsOf(child);
  }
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
