// Checks that no test file can drop out of every tier by being renamed or moved.

import { globSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { SUITES } from "../../vitest.config.ts";

const ROOT = join(import.meta.dirname, "../..");
const GENERATED = ["**/node_modules/**", "**/dist/**", "release/**"];

const filesOf = ({ include, exclude = [] }) => globSync(include, { cwd: ROOT, exclude });

test("every test file belongs to exactly one suite", () => {
  const files = globSync("**/*.{test,spec}.{ts,tsx,mts,js,mjs}", { cwd: ROOT, exclude: GENERATED });
  const selected = Object.values(SUITES).flatMap(filesOf);

  expect(files).toContain("scripts/checks/test-tiers.test.mjs");
  expect(selected.toSorted()).toStrictEqual(files.toSorted());
});

test("the quick tier has the access suites, undo and the replica", () => {
  const quick = Object.entries(SUITES)
    .filter(([name]) => name.startsWith("quick:"))
    .flatMap(([, suite]) => filesOf(suite));

  expect(quick).toEqual(
    expect.arrayContaining([
      "packages/server/src/http/kv/access.test.ts",
      "packages/server/src/http/v3/access.test.ts",
      "apps/kvctl/src/history/undo/undo.test.ts",
      "packages/replica/test/membership.test.ts",
    ]),
  );
});

test("CI runs every file except those with the suffix that the long tier selects", () => {
  const others = Object.entries(SUITES)
    .filter(([name]) => !/^(quick|ci):/.test(name))
    .flatMap(([, suite]) => filesOf(suite));

  expect(others.filter((file) => !file.includes(".long.test."))).toStrictEqual([]);
});
