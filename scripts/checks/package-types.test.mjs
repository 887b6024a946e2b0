// With `module: commonjs`, TypeScript 5 ignores `exports` and reads `types` and `typesVersions` instead.

import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

const ROOT = join(import.meta.dirname, "../..");
const manifests = globSync(["package.json", "packages/!(shared)/package.json"], { cwd: ROOT });

test.for(manifests)("%s declares the types of each entry point outside exports", (path) => {
  const { exports, types, typesVersions } = JSON.parse(readFileSync(join(ROOT, path), "utf8"));
  for (const [entry, target] of Object.entries(exports))
    expect(entry === "." ? types : typesVersions?.["*"][entry.slice("./".length)]?.[0]).toBe(target.types);
});
