import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import process from "node:process";
import { expect, test } from "vitest";

const VITEST = join(import.meta.dirname, "../../node_modules/vitest/vitest.mjs");
const REPORTER = join(import.meta.dirname, "summary-reporter.mjs");

function run(files, env = {}) {
  using root = mkdtempDisposableSync(join(tmpdir(), "reporter-"));
  for (const [path, source] of Object.entries(files)) {
    mkdirSync(dirname(join(root.path, path)), { recursive: true });
    writeFileSync(join(root.path, path), source);
  }
  const args = [VITEST, "run", "--globals", "--no-isolate", "--maxWorkers=1", `--reporter=${REPORTER}`];
  return spawnSync(process.execPath, args, {
    cwd: root.path,
    env: { ...process.env, KV_REQUIRE_PEERS: "0", ...env },
    encoding: "utf8",
  });
}

test("prints a line per package, details for every kind of failure, and the total", () => {
  const { stdout, stderr, status } = run({
    "packages/a/one.test.js": `test("passes", () => console.log("noise")); test.skip("skipped", () => {});`,
    "packages/a/two.test.js": `test("leaks", () => { void Promise.reject(new Error("unhandled")); });`,
    "apps/b/assertion.test.js": `test("fails", () => { console.log("a clue"); expect(1).toBe(2); });`,
    "apps/b/import.test.js": `throw new Error("broken import");`,
    "apps/b/hook.test.js": `describe("d", () => { afterAll(() => { throw new Error("broken hook"); }); test("t", () => {}); });`,
  });

  expect(stdout).toMatch(/^packages\/a +2 passed, 0 failed, 1 skipped$/m);
  expect(stdout).toMatch(/^apps\/b +1 passed, 3 failed$/m);
  expect(stdout).toContain("FAIL apps/b/assertion.test.js > fails\na clue");
  expect(stdout).toMatch(/^ +\d+\.\d s {2}packages\/a\/one.test.js$/m);
  expect(stdout).not.toContain("noise");
  for (const text of ["expected 1 to be 2", "broken import", "broken hook", "unhandled"])
    expect(stderr).toContain(text);
  expect(stdout).toMatch(/\n3 passed, 4 failed, 1 skipped\n$/);
  expect(status).toBe(1);
});

test("fails on an unlisted skip if prerequisites are required", () => {
  const { stdout, status } = run(
    { "a.test.js": `test("passes", () => {}); test.runIf(false)("b", () => {});` },
    { KV_REQUIRE_PEERS: "1" },
  );

  expect(stdout).toContain("FAIL a.test.js > b: skipped");
  expect(stdout).toMatch(/\n1 passed, 1 failed, 1 skipped\n$/);
  expect(status).toBe(1);
});

test("reports the passed tests as its coverage in the long tier", () => {
  const { stdout } = run(
    { "a.test.js": `test("passes", () => {}); test.skip("skipped", () => {});` },
    { KV_DEADLINE: "0" },
  );

  expect(stdout).toMatch(/^covered: 1 tests$/m);
});
