// Whether a member of etcd 3 has keys that no backup of its log holds. After a move to gateways those are the present ones.

import { DataError } from "./data-error.ts";
import { findMember } from "./place.ts";
import { readMember } from "./read-member.ts";

/** For a member with a v3 database; also where that cannot be told. Not for a directory that kvd has taken over: nobody writes its database any more. */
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
