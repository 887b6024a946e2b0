// Changesets versions only the workspace packages, but a git install reports the root package's version.

import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

const ROOT = join(import.meta.dirname, "../..");
const versionOf = (path) => JSON.parse(readFileSync(join(ROOT, path), "utf8")).version;

test.for(globSync("{apps,packages}/*/package.json", { cwd: ROOT }))("%s has the root's version", (path) => {
  expect(versionOf(path)).toBe(versionOf("package.json"));
});
