// Locates the compile cache, which saves about a tenth of the startup time.

import { mkdirSync, statSync } from "node:fs";

/** The group and world write bits. */
const WRITABLE_BY_OTHERS = 0o022;

/**
 * Returns a private directory in the user's XDG cache, creating it if necessary, or null if none is safe.
 *
 * Anyone who can write to the cache can run code as the user. Node.js's default under the temp directory is
 * therefore unsuitable, and every directory from HOME or XDG_CACHE_HOME down must be writable only by the
 * user.
 */
export function codeCacheDirectory(environment: Readonly<Record<string, string | undefined>>): string | null {
  const { XDG_CACHE_HOME: cacheHome = "", HOME: home = "" } = environment;
  if (cacheHome.startsWith("/")) return ownDirectory([cacheHome, `${cacheHome}/kvctl`]);
  if (home.startsWith("/")) return ownDirectory([home, `${home}/.cache`, `${home}/.cache/kvctl`]);
  return null;
}

/** Returns the last of a chain of nested directories if all are private. Creates all but the first. */
function ownDirectory(directories: readonly string[]): string | null {
  try {
    for (const [depth, directory] of directories.entries()) {
      if (depth > 0) mkdirSync(directory, { recursive: true, mode: 0o700 });
      const { uid, mode } = statSync(directory);
      if (uid !== process.geteuid?.() || (mode & WRITABLE_BY_OTHERS) !== 0) return null;
    }
  } catch {
    return null; // missing, inaccessible or read-only
  }
  return directories.at(-1) ?? null;
}
