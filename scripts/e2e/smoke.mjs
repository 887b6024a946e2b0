// Checks that `npm start` serves requests, passes its flags to kvd, and leaves no server behind when npm is
// killed. Prints `N passed, N failed`. Runs on Node 18 or later.
//
//   node scripts/e2e/smoke.mjs

import { spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { freePort } from "../../testing/support/free-port.mjs";
import { memberFlags } from "../../testing/support/member-flags.mjs";

const ROOT = join(fileURLToPath(import.meta.url), "../../..");
const START_TIMEOUT_MS = 300_000; // the first start installs and builds
const ATTEMPT_TIMEOUT_MS = 1_000;
const STOP_TIMEOUT_MS = 10_000;

const clientUrl = `http://127.0.0.1:${await freePort()}`;
const peerUrl = `http://127.0.0.1:${await freePort()}`;
const dataDir = mkdtempSync(join(tmpdir(), "kv-smoke-"));
const flags = memberFlags({ name: "smoke", dataDir, clientUrl, peerUrl });
const npm = spawn("npm", ["start", "--", ...flags], { cwd: ROOT, stdio: "inherit" });
const ended = new Promise((resolve) => npm.on("close", resolve));

const results = [];
await check("npm start serves a write", START_TIMEOUT_MS, async () => {
  const body = new URLSearchParams({ value: "1" });
  // A write sent before the first election may hang, so each attempt has a short timeout.
  const signal = AbortSignal.timeout(ATTEMPT_TIMEOUT_MS);
  const response = await fetch(`${clientUrl}/v2/keys/smoke`, { method: "PUT", body, signal });
  return response.ok;
});
await check("the flags reach the server", STOP_TIMEOUT_MS, async () => {
  const { members } = await (await fetch(`${clientUrl}/v2/members`)).json();
  return members.length === 1 && members[0].name === "smoke";
});
npm.kill("SIGTERM");
await ended;
await check("no server is left behind when npm is killed", STOP_TIMEOUT_MS, async () => {
  const hasServed = results.every((passed) => passed);
  return hasServed && (await fetch(clientUrl).catch(() => null)) === null;
});
rmSync(dataDir, { recursive: true, force: true });

const failed = results.filter((passed) => !passed).length;
console.log(`${results.length - failed} passed, ${failed} failed`);
process.exitCode = failed === 0 ? 0 : 1;

/** Polls until the condition holds or the timeout expires. An error counts as not ready. */
async function check(claim, timeoutMs, holds) {
  const deadline = Date.now() + timeoutMs;
  let passed = false;
  while (!passed && Date.now() < deadline && (npm.exitCode === null || claim.startsWith("no server"))) {
    passed = await holds().catch(() => false);
    if (!passed) await delay(200);
  }
  console.log(`${passed ? "ok  " : "FAIL"} ${claim}`);
  results.push(passed);
}
