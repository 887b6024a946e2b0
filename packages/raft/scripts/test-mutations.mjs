// Mutation testing: applies each deliberate bug in mutations/ to a copy of the sources and checks that a test
// fails. Prints one line per row, then "N passed, N failed". Pass row numbers to run only those, or
// `--every N` for a fixed sample of one row in N.
//
//   table in raft-tests.md ─┐
//   mutations/*.mjs ────────┴─► copy of src ─► vitest on the listed files, until the first failure

import { spawn } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { DRIVER } from "../mutations/driver.mjs";
import { DURABILITY } from "../mutations/durability.mjs";
import { ELECTIONS_AND_LOG } from "../mutations/elections-and-log.mjs";
import { LEASES_AND_PROFILES } from "../mutations/leases-and-profiles.mjs";
import { MEMBERSHIP_AND_STORAGE } from "../mutations/membership-and-storage.mjs";
import { REPLICA } from "../mutations/replica.mjs";
import { STARTS_AND_JOINS } from "../mutations/starts-and-joins.mjs";
import { remainingMs, reportCoverage } from "../../../testing/support/time-budget.mjs";

const PACKAGE = resolve(import.meta.dirname, "..");
const REPOSITORY = resolve(PACKAGE, "../..");
/** Mutations that are not in the table, and so carry their own names. */
const NAMED = [...LEASES_AND_PROFILES, ...STARTS_AND_JOINS, ...DRIVER, ...REPLICA];
const MUTATIONS = [...ELECTIONS_AND_LOG, ...MEMBERSHIP_AND_STORAGE, ...DURABILITY, ...NAMED];
const WORKER_COUNT = 2;
/** Matches the project's timeout, so that a slow machine is not mistaken for a caught mutation. */
const TEST_TIMEOUT_MS = 30_000;
/** Limits each run, because a mutation can cause an infinite loop. */
const RUN_TIMEOUT_MS = 60_000;
/** Limits the baseline run, which covers all test files without a mutation. */
const ALL_TIMEOUT_MS = 10 * RUN_TIMEOUT_MS;

/** Returns the number and name of each row in the mutation table. */
function readTable() {
  const spec = readFileSync(join(PACKAGE, "raft-tests.md"), "utf8");
  const [, table = ""] = spec.split("# Part IV");
  return [...table.matchAll(/^\| (\d+) +\| (.+?) +\| . +\|$/gm)].map(([, row, name]) => ({
    row: Number(row),
    name,
  }));
}

/**
 * Creates a disposable copy of the sources, with links to the fixtures and dependencies that the tests need.
 */
function copySources(directory) {
  const copy = join(directory, "packages/raft");
  mkdirSync(copy, { recursive: true });
  for (const folder of ["src", "test"])
    cpSync(join(PACKAGE, folder), join(copy, folder), { recursive: true });
  for (const file of ["README.md", "package.json", "raft-tests.md"])
    cpSync(join(PACKAGE, file), join(copy, file));
  for (const folder of ["conformance", "docs", "node_modules"]) {
    symlinkSync(join(REPOSITORY, folder), join(directory, folder));
  }
  symlinkSync(join(PACKAGE, "node_modules"), join(copy, "node_modules"));
  const config = {
    ssr: { resolve: { conditions: ["@kv/source"] } },
    cacheDir: join(directory, "cache"),
    test: { include: ["src/**/*.test.ts"], testTimeout: TEST_TIMEOUT_MS },
  };
  writeFileSync(join(copy, "vitest.config.mjs"), `export default ${JSON.stringify(config)};\n`);
  return copy;
}

/** Returns the mutated text of each edited file. */
function editedFiles(copy, edits) {
  const files = new Map();
  for (const [file, find, replace] of edits) {
    const path = join(copy, "src", file);
    const parts = (files.get(path) ?? readFileSync(path, "utf8")).split(find);
    if (parts.length !== 2)
      throw new Error(`${file} has ${parts.length - 1} matches instead of 1 for: ${find}`);
    files.set(path, parts.join(replace));
  }
  return files;
}

/**
 * Runs test files in a copy until the first failure. Resolves to vitest's report, or null if there is none.
 */
function runTests(copy, tests, timeoutMs = RUN_TIMEOUT_MS) {
  const report = join(copy, "report.json");
  rmSync(report, { force: true });
  const files = tests.map((name) => `src/${name}.test.ts`);
  const vitest = join(REPOSITORY, "node_modules/vitest/vitest.mjs");
  const options = ["--bail=1", "--maxWorkers=1", "--reporter=json", `--outputFile=${report}`];
  const child = spawn(process.execPath, [vitest, "run", ...options, ...files], {
    cwd: copy,
    stdio: "ignore",
    env: { ...process.env, KV_CASES: "all" }, // some bugs appear in only one seed in a hundred
  });
  const timer = setTimeout(() => child.kill("SIGKILL"), timeoutMs);
  return new Promise((settle) => {
    child.on("close", () => {
      clearTimeout(timer);
      settle(readReport(report));
    });
  });
}

function readReport(path) {
  try {
    return JSON.parse(readFileSync(path, "utf8"));
  } catch {
    return null; // vitest was killed before it wrote the report
  }
}

/** Returns whether a test caught the mutation. A load error or a hung run does not count. */
function judge(report) {
  if (report === null) return { isCaught: false, text: "no report" };
  const failed = report.testResults
    .flatMap((file) => file.assertionResults)
    .find((one) => one.status === "failed");
  if (failed !== undefined) return { isCaught: true, text: failed.fullName };
  return { isCaught: false, text: report.success ? "all tests pass" : "no test failed, but the run did" };
}

async function tryMutation(copy, { edits, tests }) {
  try {
    const files = editedFiles(copy, edits);
    const originals = new Map([...files.keys()].map((path) => [path, readFileSync(path, "utf8")]));
    for (const [path, text] of files) writeFileSync(path, text);
    const verdict = judge(await runTests(copy, tests));
    for (const [path, text] of originals) writeFileSync(path, text);
    return verdict;
  } catch (error) {
    return { isCaught: false, text: String(error) };
  }
}

const table = readTable();
const missing = table.filter(({ row }) => !MUTATIONS.some((mutation) => mutation.row === row));
const { values, positionals } = parseArgs({
  options: { every: { type: "string", default: "1" } },
  allowPositionals: true,
});
const chosen = positionals.map(Number);
const rows = [...table, ...NAMED.map(({ row, name }) => ({ row, name }))];
const queue = rows.flatMap(({ row, name }) => {
  if (row % Number(values.every) !== 0) return [];
  if (chosen.length > 0 && !chosen.includes(row)) return [];
  return MUTATIONS.filter((mutation) => mutation.row === row).map((mutation) => ({ ...mutation, name }));
});

const directory = mkdtempSync(join(tmpdir(), "raft-mutations-"));
let passed = 0;
let failed = 0;
const print = (isGood, row, text) => {
  if (isGood) passed++;
  else failed++;
  process.stdout.write(`${isGood ? "ok    " : "FAILED"} ${row}: ${text}\n`);
};

async function work(copy) {
  while (queue.length > 0 && remainingMs() > 0) {
    const mutation = queue.shift();
    const { isCaught, text } = await tryMutation(copy, mutation);
    print(isCaught, mutation.row, `${mutation.name} — ${text}`);
  }
}

try {
  for (const { row, name } of missing) print(false, row, `${name} — no mutation for this row`);
  const copies = Array.from({ length: WORKER_COUNT }, (_, i) => copySources(join(directory, `${i}`)));
  // Check that the unmodified sources pass, so that later failures are due to the mutations.
  const all = [...new Set(queue.flatMap(({ tests }) => tests))];
  const report = await runTests(copies[0], all, ALL_TIMEOUT_MS);
  const isSound = report?.success === true;
  print(isSound, 0, `unmodified sources${isSound ? "" : ` — ${judge(report).text}`}`);
  const total = queue.length;
  await Promise.all(copies.map(work));
  reportCoverage(total - queue.length, "mutations", total);
} finally {
  rmSync(directory, { recursive: true, force: true });
}
process.stdout.write(`${passed} passed, ${failed} failed\n`);
if (failed > 0 || passed === 0) process.exitCode = 1;
