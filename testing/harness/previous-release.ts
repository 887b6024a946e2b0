// Provides the kvd of a previous release, for tests with members of two releases.

import { join } from "node:path";
import process from "node:process";
import { outputOf } from "./programs.ts";

const COMMITS = { "1.3.0": "508387ad", "1.4.0": "dd9a0d73" } as const;

/** Builds a release in `dir` from this repository's history, and returns the path of its kvd. */
export async function buildPreviousRelease(dir: string, version: keyof typeof COMMITS): Promise<string> {
  await outputOf("git", ["clone", "--quiet", "--no-checkout", join(import.meta.dirname, "../.."), dir]);
  await outputOf("git", ["-C", dir, "checkout", "--quiet", COMMITS[version]]);
  await outputOf("env", ["-C", dir, process.execPath, "scripts/bootstrap.mjs", "build"]);
  return join(dir, "apps/kvd/dist/main.js");
}
