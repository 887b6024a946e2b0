// The only test configuration: one project per package and app, one for the repository itself.
import { globSync } from "node:fs";
import { join } from "node:path";
import { defineConfig } from "vitest/config";

// Packages resolve each other's src/ through this condition, so unit tests need no build.
const conditions = ["@kv/source"];

// These keep no state in their modules, and one process for all of their files takes half of the time.
const STATELESS = ["packages/raft", "packages/store"];

// A unit test takes milliseconds; this is for machines that do much else at the same time.
const UNIT_TEST_TIMEOUT_MS = 30_000;

// Whole-process tests mostly wait, so some files run at the same time; there is room for slow disks and busy machines.
const PROCESS_TEST_TIMEOUT_MS = 180_000;

export default defineConfig({
  resolve: { conditions },
  ssr: { resolve: { conditions, externalConditions: conditions } },
  test: {
    setupFiles: [join(import.meta.dirname, "scripts/random-inputs.mjs")],
    projects: [
      ...globSync(["packages/*", "apps/*"], { cwd: import.meta.dirname }).map((root) => ({
        extends: true as const,
        test: {
          name: root,
          root,
          include: ["src/**/*.test.ts"],
          isolate: !STATELESS.includes(root),
          testTimeout: UNIT_TEST_TIMEOUT_MS,
        },
      })),
      ...globSync("apps/*/test", { cwd: import.meta.dirname }).map((root) => ({
        extends: true as const,
        test: {
          name: root,
          root,
          include: ["**/*.test.ts"],
          testTimeout: PROCESS_TEST_TIMEOUT_MS,
          hookTimeout: PROCESS_TEST_TIMEOUT_MS,
        },
      })),
      {
        extends: true as const,
        test: {
          name: "scripts",
          root: "scripts",
          include: ["*.test.mjs"],
          testTimeout: UNIT_TEST_TIMEOUT_MS,
        },
      },
      {
        extends: true as const,
        test: { name: "bench", root: "bench", include: ["*.test.ts"], testTimeout: UNIT_TEST_TIMEOUT_MS },
      },
    ],
  },
});
