// Checks each package's copy of the LICENSE, which npm does not take from the repository root.
// Also checks the code that is repeated because the package boundaries do not allow sharing it.

import { existsSync, globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { valuePathIn } from "../../packages/store/src/key-space/key-mapping.ts";

const ROOT = join(import.meta.dirname, "../..");

test("each package has a copy of the repository's licence", () => {
  const folders = globSync("packages/*", { cwd: ROOT });
  const licence = readFileSync(join(ROOT, "LICENSE"));

  expect(folders.length).toBeGreaterThan(0);
  expect(
    folders.filter((folder) => {
      const copy = join(ROOT, folder, "LICENSE");
      return !existsSync(copy) || !readFileSync(copy).equals(licence);
    }),
  ).toStrictEqual([]);
});

// The client cannot import the store. Other code uses the functions of key-mapping.ts.
test("the ~value rule is spelled only in the store and the client, and they agree", () => {
  const suffixTest = `endsWith(${JSON.stringify(valuePathIn(""))})`;
  const spellings = globSync("{apps,packages}/*/src/**/*.{ts,tsx}", { cwd: ROOT })
    .filter((file) => !file.includes(".test."))
    .flatMap((file) => {
      const code = readFileSync(join(ROOT, file), "utf8").replaceAll(/^\s*(?:\/\/|\/?\*).*| \/\/ .*/gm, "");
      // In a message for the user, the name follows a space.
      const found = code.match(/endsWith\("\/~value"\)|(?<! )~value|\$\{VALUE_NAME\}|\+ VALUE_NAME/g) ?? [];
      return found.map((spelling) => `${file}: ${spelling}`);
    });

  expect(spellings.toSorted()).toStrictEqual([
    `packages/client/src/recipes/lock-line.ts: ${suffixTest}`,
    "packages/store/src/key-space/key-mapping.ts: ${VALUE_NAME}",
    "packages/store/src/key-space/key-mapping.ts: ~value",
  ]);
});

test("all advice to raise the feature level comes from one constant, which names no level", () => {
  const spellings = globSync("{apps,packages}/*/src/**/*.{ts,tsx}", { cwd: ROOT })
    .filter((file) => !file.includes(".test."))
    .flatMap((file) => {
      const code = readFileSync(join(ROOT, file), "utf8").replaceAll(/^\s*(?:\/\/|\/?\*).*/gm, "");
      return (code.match(/cluster upgrade[^"`]*|feature-level=\d/g) ?? []).map((text) => `${file}: ${text}`);
    });

  expect(spellings.toSorted()).toStrictEqual([
    // kvctl loads its help on every start, so the help cannot import the server.
    "apps/kvctl/src/commands/cluster.ts: cluster upgrade",
    "packages/server/src/errors/upgrade-advice.ts: cluster upgrade",
  ]);
});
