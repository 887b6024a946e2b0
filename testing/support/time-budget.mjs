// A suite's side of the long tier's time budget. `pnpm test:long` sets KV_DEADLINE to a Unix time in milliseconds.
// The suite starts no further work after it, and reports how much it has covered.

import process from "node:process";

const DEADLINE_MS = Number(process.env.KV_DEADLINE ?? Infinity);

export const HAS_DEADLINE = DEADLINE_MS !== Infinity;

export function remainingMs() {
  return Math.max(0, DEADLINE_MS - Date.now());
}

export function reportCoverage(count, unit, total) {
  if (!HAS_DEADLINE) return;
  process.stdout.write(`\ncovered: ${count}${total === undefined ? "" : ` of ${total}`} ${unit}\n`);
}
