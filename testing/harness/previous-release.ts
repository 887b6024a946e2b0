// Provides the kvd of the previous release, for tests with members of two releases.

import { join } from "node:path";
import process from "node:process";
import { outputOf } from "./programs.ts";

/** The release that can share a cluster with this build. */
export const PREVIOUS_RELEASE = { version: "1.5.0", commit: "13492c79" } as const;

/** Builds that release in `dir` from this repository's history, and returns the path of its kvd. */
export async function buildPreviousRelease(dir: string): Promise<string> {
  await outputOf("git", ["clone", "--quiet", "--no-checkout", join(import.meta.dirname, "../.."), dir]);
  await outputOf("git", ["-C", dir, "checkout", "--quiet", PREVIOUS_RELEASE.commit]);
  await outputOf("env", ["-C", dir, process.execPath, "scripts/bootstrap.mjs", "build"]);
  return join(dir, "apps/kvd/dist/main.js");
}
