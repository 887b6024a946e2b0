// Defines one vitest project per test suite. A test's folder decides its suite, and the suite's name starts with
// its tier: `npm test` runs `quick:*`, and `.ci/run` adds `ci:*`. See docs/contributing/testing.md.
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { defineConfig } from "vitest/config";

// Packages resolve each other's src/ through this condition, so unit tests need no build.
const conditions = ["@kv/source"];

// Both timeouts leave headroom for slow disks and loaded machines.
const UNIT = { testTimeout: 30_000 };
const PROCESS = { testTimeout: 180_000, hookTimeout: 180_000 };

// These unit test files run in the CI tier. Each spends many seconds on sockets, large files or simulations.
const SLOW = [
  "apps/kvctl/src/history-boundary.test.ts",
  "apps/kvctl/src/history/history.test.ts",
  "apps/kvctl/src/history/member-files.test.ts",
  "apps/kvctl/src/history/undo.test.ts",
  "apps/kvctl/src/history/v3-keys.test.ts",
  "apps/kvctl/src/linearizable-reads.test.ts",
  "apps/kvctl/src/power-loss.test.ts",
  "apps/kvd/src/proxy/proxy-handler.test.ts",
  "apps/kvd/src/proxy/upstream.test.ts",
  "packages/client/src/recipes/lock-line.test.ts",
  "packages/raft/src/sim/unequal-timeouts.test.ts",
  "packages/server/src/http/kv/access.test.ts",
  "packages/server/src/http/call/slow-readers.test.ts",
  "packages/server/src/http/v2/keys/large-values.test.ts",
  "packages/server/src/http/v2/keys/listings.test.ts",
  "packages/server/src/http/v3/access.test.ts",
  "packages/server/src/replication/disk-stall.test.ts",
  "packages/server/src/replication/floor-agreement.test.ts",
  "packages/server/src/start/recorded-directories.test.ts",
  "packages/server/src/start/released-directories.test.ts",
  "packages/wal/src/backup.test.ts",
];

// Unit test files share worker processes, because importing the sources again for each file takes as long as the
// tests. A file that replaces modules, timers or globals gets its own process.
const UNIT_TESTS = "{packages,apps}/*/src/**/*.test.ts";
const ISOLATED = globSync(UNIT_TESTS, { cwd: import.meta.dirname, exclude: SLOW }).filter((file) =>
  /\bvi\.(mock|doMock|resetModules|useFakeTimers|stubEnv|stubGlobal)\(/.test(
    readFileSync(join(import.meta.dirname, file), "utf8"),
  ),
);

/** The suites by name. scripts/checks/test-tiers.test.mjs checks that each test file is in exactly one. */
export const SUITES = {
  "quick:unit": { include: [UNIT_TESTS], exclude: [...ISOLATED, ...SLOW], isolate: false, ...UNIT },
  "quick:isolated": { include: ISOLATED, ...UNIT },
  "quick:repo": {
    include: [
      "scripts/{api,checks,ci,release}/**/*.test.mjs",
      "testing/support/*.test.mjs",
      "bench/*.test.ts",
    ],
    ...UNIT,
  },
  "quick:smoke": { include: ["apps/*/test/smoke/**/*.test.ts"], ...PROCESS },
  "ci:unit": { include: SLOW, ...UNIT },
  "ci:gateway": { include: ["apps/*/test/{gateway,gateway-faults}/**/*.test.ts"], ...PROCESS },
  "ci:etcd": { include: ["apps/*/test/etcd/**/*.test.ts"], ...PROCESS },
  "ci:process": { include: ["apps/*/test/{cluster,process}/**/*.test.ts"], ...PROCESS },
  "ci:browser": { include: ["apps/*/test/browser/**/*.test.ts"], ...PROCESS },
  "ci:e2e": { include: ["scripts/e2e/**/*.test.mjs"], ...PROCESS },
  "ci:packages": { include: ["{packages/*,testing}/test/**/*.test.ts"], ...PROCESS },
};

export default defineConfig({
  resolve: { conditions },
  ssr: { resolve: { conditions, externalConditions: conditions } },
  test: {
    setupFiles: [join(import.meta.dirname, "testing/support/random-inputs.mjs")],
    projects: Object.entries(SUITES).map(([name, suite]) => ({
      extends: true as const,
      test: { name, ...suite },
    })),
  },
});
