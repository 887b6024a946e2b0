// Detects v3 keys, which `backup` does not copy. After a migration to v3 they are the current data.

import { DataError } from "./data-error.ts";
import { findMember } from "./locate.ts";
import { readMember } from "./read-member.ts";

/**
 * Reports whether a member that has a v3 database may have keys in it. Returns true if that cannot be
 * determined, and false if kvd has taken over the directory, because the database is then stale.
 */
export async function mayHaveV3Keys(dataDir: string, walDir: string): Promise<boolean> {
  try {
    const place = await findMember(dataDir, walDir);
    const { log, v3 } = await readMember(place);
    return log.hasPadding && v3?.hasKeys !== false;
  } catch (error) {
    if (error instanceof DataError) return true;
    throw error;
  }
}
