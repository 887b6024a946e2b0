// Checks what a test needs from the machine. If a prerequisite is missing, its tests are skipped with a notice. With
// KV_REQUIRE_PEERS=1 they fail instead, so that CI cannot skip them silently.

import { spawnSync } from "node:child_process";
import process from "node:process";

export const arePrerequisitesRequired = () => process.env.KV_REQUIRE_PEERS === "1";

export function hasPrerequisite(name, isPresent) {
  if (isPresent) return true;
  const problem = `${name} is not available on this machine`;
  if (arePrerequisitesRequired()) throw new Error(problem);
  process.stderr.write(`SKIPPED: ${problem}\n`);
  return false;
}

export function isInstalled(program, args = ["--version"]) {
  const { status } = spawnSync(program, args, { stdio: "ignore" });
  return hasPrerequisite(`"${[program, ...args].join(" ")}"`, status === 0);
}
