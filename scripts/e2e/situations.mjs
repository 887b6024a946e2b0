// Runs the fault reproduction scripts, which are kept outside this repository, against the built programs.
//
//   node scripts/e2e/situations.mjs [FOLDER]
//
// A script exits with 0 if kv behaves correctly, 1 if not, and 2 if it cannot run on this machine. Prints
// `N passed, N failed`.

import { spawnSync } from "node:child_process";
import { existsSync, globSync } from "node:fs";
import { basename, join } from "node:path";
import process from "node:process";

const ROOT = join(import.meta.dirname, "../..");
const TIMEOUT_MS = 180_000;
const CANNOT_TRY = 2;

const folder = process.argv[2] ?? join(ROOT, "..", "shared", "faults");
const env = {
  ...process.env,
  KV: ROOT,
  KVD: `${process.execPath} ${join(ROOT, "apps/kvd/dist/main.js")}`,
  KVCTL: `${process.execPath} ${join(ROOT, "apps/kvctl/dist/main.js")}`,
};

if (!existsSync(folder)) process.stderr.write("SKIPPED: the fault reproductions were not found\n");
const shell = globSync("*.sh", { cwd: folder }).toSorted();
const modules = globSync("raft/[0-9]*.mjs", { cwd: folder }).toSorted();

const count = { passed: 0, failed: 0, skipped: 0 };
for (const file of [...shell, ...modules]) {
  const program = file.endsWith(".sh") ? "bash" : process.execPath;
  const run = spawnSync(program, [join(folder, file)], { env, encoding: "utf8", timeout: TIMEOUT_MS });
  const outcome = run.status === 0 ? "passed" : run.status === CANNOT_TRY ? "skipped" : "failed";
  count[outcome]++;
  const said = `${run.stdout}${run.stderr}`.trim().split("\n").at(-1);
  const words = outcome === "passed" ? "" : ` (${run.signal ?? `status ${run.status}`}): ${said}`;
  console.log(`${outcome.padEnd(8)} ${basename(file)}${words}`);
}
console.log(
  `${count.passed} passed, ${count.failed} failed${count.skipped === 0 ? "" : `, ${count.skipped} skipped`}`,
);
process.exitCode = count.failed === 0 ? 0 : 1;
