// Builds a data directory whose keys are all in the WAL. It uses the library directly, because a server would
// take snapshots.

import { encodeRequest } from "../../../packages/server/src/entries/v2/request-codec.ts";
import { newRequest } from "../../../packages/server/src/entries/v2/request.ts";
import { pathsOf, reopenStorage } from "../../../packages/wal/src/index.ts";

/** The number of entries per save. */
const BATCH = 1_000;

/** Appends `count` writes to the WAL of a stopped single-member cluster. */
export async function lengthenLog(
  dataDir: string,
  count: number,
  write: (n: number) => { readonly key: string; readonly value: string },
): Promise<void> {
  const { stable, memory } = await reopenStorage(pathsOf(dataDir));
  const { hardState } = memory.initialState();
  const lastIndex = memory.lastIndex();
  const entryOf = (n: number): { type: 0; term: number; index: number; data: Uint8Array } => {
    const { key, value } = write(n);
    const request = newRequest("PUT", `/1${key}`);
    request.idLow = n + 1;
    request.val = value;
    return { type: 0, term: hardState.term, index: lastIndex + 1 + n, data: encodeRequest(request) };
  };
  for (let start = 0; start < count; start += BATCH) {
    const entries = Array.from({ length: Math.min(BATCH, count - start) }, (_, i) => entryOf(start + i));
    const next = { ...hardState, commit: lastIndex + start + entries.length };
    await stable.save({ hardState: next, entries, snapshot: null, mustSync: false });
  }
  await stable.close();
}
