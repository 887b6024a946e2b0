// Finds out what the mounts of a data directory permit.

import { readFile, realpath } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { isMissing, systemErrorIn } from "./system-error.ts";

/** The errors of an operation that crosses a mount, or changes one that is read-only or has another owner. */
const FORBIDDEN: ReadonlySet<string | undefined> = new Set(["EXDEV", "EROFS", "EACCES", "EPERM"]);

/** Returns whether the operation has succeeded. It rethrows any error that mounts do not explain. */
export async function unlessForbidden(operation: Promise<void>): Promise<boolean> {
  try {
    await operation;
    return true;
  } catch (error) {
    if (FORBIDDEN.has(systemErrorIn(error)?.code)) return false;
    throw error;
  }
}

/** Returns the entries of a directory that are mount points. Only Linux reports any. */
export async function mountPointsIn(directory: string): Promise<string[]> {
  try {
    const [real, table] = [await realpath(directory), await readFile("/proc/self/mountinfo", "utf8")];
    // The fifth field is the mount point, with octal escapes for whitespace.
    const points = table
      .split("\n")
      .map((row) =>
        (row.split(" ")[4] ?? "").replaceAll(/\\(\d{3})/g, (_, code: string) =>
          String.fromCodePoint(Number.parseInt(code, 8)),
        ),
      );
    return points.filter((point) => dirname(point) === real).map((point) => join(directory, basename(point)));
  } catch (error) {
    if (isMissing(error) || FORBIDDEN.has(systemErrorIn(error)?.code)) return [];
    throw error;
  }
}
