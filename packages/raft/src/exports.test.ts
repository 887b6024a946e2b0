// Checks that every export of every entry point has a doc comment.

import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";

/** The entry points in the package's `exports` map. */
const ENTRIES = [
  "index.ts",
  "node/index.ts",
  "codec/index.ts",
  "sim/index.ts",
  "replica/index.ts",
  "testing/index.ts",
];
const DECLARATION = /^export (?:abstract |async )?(?:class|function\*?|const|type|interface) (\w+)/;

/** Returns the names that a module declares, and whether each has a doc comment. */
function declarations(file: string): Map<string, boolean> {
  const lines = readFileSync(file, "utf8").split("\n");
  const found = new Map<string, boolean>();
  for (const [i, line] of lines.entries()) {
    const name = DECLARATION.exec(line)?.[1];
    if (name === undefined) continue;
    // Linter directives may appear between a doc comment and its declaration.
    const above =
      lines
        .slice(0, i)
        .findLast((one) => !one.startsWith("//"))
        ?.trim() ?? "";
    // A type shares the doc comment of the value with the same name.
    found.set(name, found.get(name) === true || above.endsWith("*/"));
  }
  return found;
}

/** Returns a module's exports, including re-exports, and whether each has a doc comment. */
function exported(file: string): Map<string, boolean> {
  const found = declarations(file);
  const statements = readFileSync(file, "utf8").matchAll(/export (?:type )?(?:\*|\{([^}]*)\}) from "(.+?)"/g);
  for (const [, list, from = ""] of statements) {
    const known = exported(join(dirname(file), from));
    const names = list?.split(",").map((one) => one.replace("type ", "").trim()) ?? [...known.keys()];
    for (const name of names) if (name !== "") found.set(name, known.get(name) ?? false);
  }
  return found;
}

test.for(ENTRIES)("every export of %s has a doc comment", (entry) => {
  const all = [...exported(join(import.meta.dirname, entry))];

  expect(all.length).toBeGreaterThan(5);
  expect(all.filter(([, isDocumented]) => !isDocumented).map(([name]) => name)).toEqual([]);
});
