import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { join } from "node:path";
import process from "node:process";
import { expect, test } from "vitest";

const SOURCE = stripTypeScriptTypes(readFileSync(join(import.meta.dirname, "logger.ts"), "utf8"));

test("logging a warning does not crash the process if stderr is closed", async () => {
  const program = `${SOURCE}; process.stdin.resume().once("end", () => warningsOnly.warn("the disk is slow"));`;
  const child = spawn(process.execPath, ["--input-type=module", "--eval", program], {
    stdio: ["pipe", "ignore", "pipe"],
  });
  child.stderr.destroy();
  await once(child.stderr, "close");
  child.stdin.end();

  expect(await once(child, "exit")).toEqual([0, null]);
});
