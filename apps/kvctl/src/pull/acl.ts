// Keeps the POSIX ACLs of the files that `pull` replaces. Node.js has no API for ACLs, so this runs GNU ls and cp.

import { once } from "node:events";
import { closeSync, constants, openSync } from "node:fs";
import type { FileHandle } from "node:fs/promises";
import { argumentError } from "../errors/kvctl-error.ts";
import { helperOutput, startHelper, withSystemPath } from "../process/launcher.ts";

/** Opens a file without needing permission to read it. */
const O_PATH = 0o10000000;

/** A new, empty file, and the path of the file that it will replace. */
export interface Replacement {
  readonly file: FileHandle;
  readonly path: string;
}

/**
 * Gives the new files the ACLs of the old ones. Their modes stay as they are, and mask the ACLs until they are widened.
 * Returns false if it cannot tell whether the old files have ACLs.
 */
export async function copyAcls(replacements: readonly Replacement[]): Promise<boolean> {
  if (process.platform !== "linux" || replacements.length === 0) return true;
  // A new file may have its directory's default ACL. BusyBox, whose ls marks no ACL, rejects the long option.
  const paths = replacements.flatMap(({ path, file }) => [path, `/proc/${process.pid}/fd/${file.fd}`]);
  const listing = await helperOutput(["ls", "-dlnL", "--quoting-style=escape", "--", ...paths]);
  if (!/^-\S{9}\+/m.test(listing)) return listing !== "";
  const modes = await Promise.all(replacements.map(async ({ file }) => (await file.stat()).mode));
  await Promise.all(replacements.map(({ file }) => file.chmod(0o600))); // cp opens them for writing
  await copyModes(replacements);
  await Promise.all(replacements.map(({ file }, i) => file.chmod(modes[i] ?? 0)));
  return true;
}

/**
 * Runs one cp from this process's descriptors to its own, where each new file has the number of its old file. Another
 * user could replace a path with a symlink, but not a descriptor.
 */
async function copyModes(replacements: readonly Replacement[]): Promise<void> {
  const targets = new Map<number, number>();
  try {
    for (const { path, file } of replacements)
      targets.set(openSync(path, O_PATH | constants.O_NOFOLLOW), file.fd);
    const sources = [...targets.keys()].map((fd) => `/proc/${process.pid}/fd/${fd}`);
    const stdio = Array.from(
      { length: Math.max(...targets.keys()) + 1 },
      (_, fd) => targets.get(fd) ?? "ignore",
    );
    const argv = ["cp", "--attributes-only", "--preserve=mode", ...sources, "/proc/self/fd"] as const;
    const [status] = await once(startHelper(argv, { stdio, env: withSystemPath() }), "exit").catch(() => []);
    if (status !== 0)
      throw argumentError(
        `cannot keep the ACL of ${replacements[0]?.path} or a later file; pull needs GNU cp for that`,
      );
  } finally {
    for (const fd of targets.keys()) closeSync(fd);
  }
}
