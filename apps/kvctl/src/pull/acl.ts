// Keeps the POSIX ACL of a file that `pull` replaces. Node.js has no API for ACLs, so this runs ls and GNU cp.

import type { FileHandle } from "node:fs/promises";
import { argumentError } from "../errors/kvctl-error.ts";
import { helperOutput } from "../process/launcher.ts";

/** Keeps the command line and the output of one ls short. */
const BATCH_FILES = 100;

/** Whether any of the files has an ACL, which ls marks with a plus sign after the mode. */
export async function hasAnyAcl(paths: readonly string[]): Promise<boolean> {
  if (process.platform !== "linux") return false;
  for (let start = 0; start < paths.length; start += BATCH_FILES) {
    const listing = await helperOutput(["ls", "-dln", "--", ...paths.slice(start, start + BATCH_FILES)]);
    if (/^-\S{9}\+/m.test(listing)) return true;
  }
  return false;
}

/** Gives a new, empty file the ACL of `source`. The mode stays as it is, and masks the ACL until it is widened. */
export async function copyAcl(source: string, target: FileHandle): Promise<void> {
  const { mode } = await target.stat();
  await target.chmod(0o600); // cp opens the file for writing
  // Another user could replace the file's path with a symlink, but not its descriptor.
  const descriptor = `/proc/${process.pid}/fd/${target.fd}`;
  const flags = ["--verbose", "--attributes-only", "--preserve=mode"];
  if ((await helperOutput(["cp", ...flags, "--", source, descriptor])) === "")
    throw argumentError(`cannot keep the ACL of ${source}; install GNU cp, or remove the ACL`);
  await target.chmod(mode);
}
