// Defines one vitest project per test suite. A test's folder and suffix decide its suite, whose name starts with
// its tier: `npm test` runs `quick:*`, `.ci/run` adds `ci:*`, and `pnpm test:long` runs `long:*`.
// See docs/contributing/testing.md.
import { globSync, readFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { defineConfig } from "vitest/config";

// Packages resolve each other's src/ through this condition, so unit tests need no build.
const conditions = ["@kv/source"];

// These timeouts leave headroom for slow disks and loaded machines.
const UNIT = { testTimeout: 30_000, hookTimeout: 30_000 };
const PROCESS = { testTimeout: 180_000, hookTimeout: 180_000, expect: { poll: { timeout: 60_000 } } };

// One worker more than there are cores, because process tests often wait for timers. The limit bounds the memory that
// their clusters use on a large machine.
const WORKERS_MAX = 8;
const maxWorkers = Math.min(availableParallelism() + 1, WORKERS_MAX);

// This suffix moves a file from the quick tier to the CI tier.
const SLOW = ["**/*.slow.test.*"];
const slowOf = (pattern: string): string => pattern.replace(".test.", ".slow.test.");

// The suffix `.long.test` moves a process test from the CI tier to the long tier. A suite's own `exclude` would
// override the `--exclude` of `.ci/run`.
const NOT_LONG = "!(*.long).test";

const REPLICA_TESTS = "packages/replica/test/*.test.ts";
const UNIT_TESTS = [
  "{packages,apps}/*/src/**/*.test.ts",
  "scripts/{api,checks,ci,release}/**/*.test.mjs",
  "testing/etcd-e2e/*.test.ts",
  "testing/support/*.test.mjs",
  "bench/**/*.test.ts",
];

// Unit test files share worker processes, because importing the sources again for each file takes as long as the
// tests. A file that replaces modules, timers or globals gets its own process.
const ISOLATED = globSync(UNIT_TESTS, { cwd: import.meta.dirname }).filter((file) =>
  /\bvi\.(mock|doMock|resetModules|useFakeTimers|stubEnv|stubGlobal)\(/.test(
    readFileSync(join(import.meta.dirname, file), "utf8"),
  ),
);

/** The suites by name. scripts/checks/test-tiers.test.mjs checks that each test file is in exactly one. */
export const SUITES = {
  "quick:unit": { include: UNIT_TESTS, exclude: [...ISOLATED, ...SLOW], isolate: false, ...UNIT },
  "quick:isolated": { include: ISOLATED.filter((file) => !file.includes(".slow.")), ...UNIT },
  "quick:replica": { include: [REPLICA_TESTS], exclude: SLOW, isolate: false, ...PROCESS },
  "quick:smoke": { include: ["apps/*/test/smoke/**/*.test.ts"], ...PROCESS },
  "ci:unit": { include: UNIT_TESTS.map(slowOf), exclude: ISOLATED, isolate: false, ...UNIT },
  "ci:isolated": { include: ISOLATED.filter((file) => file.includes(".slow.")), ...UNIT },
  "ci:gateway": { include: [`apps/*/test/{gateway,gateway-faults}/**/${NOT_LONG}.ts`], ...PROCESS },
  "ci:etcd": { include: [`apps/*/test/etcd/**/${NOT_LONG}.ts`], ...PROCESS },
  "ci:process": { include: [`apps/*/test/{cluster,process}/**/${NOT_LONG}.ts`], ...PROCESS },
  "ci:browser": { include: [`apps/*/test/browser/**/${NOT_LONG}.ts`], ...PROCESS },
  "ci:e2e": { include: [`scripts/e2e/**/${NOT_LONG}.mjs`], ...PROCESS },
  "ci:packages": {
    include: ["{packages/!(replica),testing}/test/**/*.test.ts", slowOf(REPLICA_TESTS)],
    ...PROCESS,
  },
  "long:process": { include: ["apps/*/test/**/*.long.test.ts", "scripts/e2e/*.long.test.mjs"], ...PROCESS },
};

export default defineConfig({
  resolve: { conditions },
  ssr: { resolve: { conditions, externalConditions: conditions } },
  test: {
    maxWorkers,
    setupFiles: [join(import.meta.dirname, "testing/support/random-inputs.mjs")],
    projects: Object.entries(SUITES).map(([name, suite]) => ({
      extends: true as const,
      test: { name, ...suite },
    })),
  },
});
