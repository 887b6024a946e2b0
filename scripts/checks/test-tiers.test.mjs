// Checks that no test file can drop out of CI by being renamed or moved.

import { globSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { SUITES } from "../../vitest.config.ts";

const ROOT = join(import.meta.dirname, "../..");
const GENERATED = ["**/node_modules/**", "**/dist/**", "release/**"];

test("every test file belongs to exactly one suite", () => {
  const files = globSync("**/*.{test,spec}.{ts,tsx,mts,js,mjs}", { cwd: ROOT, exclude: GENERATED });
  const selected = Object.values(SUITES).flatMap(({ include, exclude = [] }) =>
    globSync(include, { cwd: ROOT, exclude }),
  );

  expect(files).toContain("scripts/checks/test-tiers.test.mjs");
  expect(selected.toSorted()).toStrictEqual(files.toSorted());
});

test("every file that is listed as slow exists", () => {
  const { include } = SUITES["ci:unit"];

  expect(globSync(include, { cwd: ROOT }).toSorted()).toStrictEqual(include.toSorted());
});

test("every suite belongs to a tier that CI runs", () => {
  expect(Object.keys(SUITES).filter((name) => !/^(quick|ci):/.test(name))).toStrictEqual([]);
});
