// Checks that no test file can drop out of CI by being renamed or moved.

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
      "apps/kvctl/src/history/undo.test.ts",
      "packages/replica/test/membership.test.ts",
    ]),
  );
});

test("every suite belongs to a tier that CI runs", () => {
  expect(Object.keys(SUITES).filter((name) => !/^(quick|ci):/.test(name))).toStrictEqual([]);
});
