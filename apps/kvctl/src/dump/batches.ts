// Groups the keys of a large import into transactions, which cost far less per key than v2 writes.

import { ClientError, EtcdError, type Client } from "@kv/client";
import type { Entry } from "./format.ts";

/** The server's limit on the writes of a transaction. */
export const BATCH_KEYS_MAX = 128;

/** JSON takes up to six bytes per UTF-16 unit, and the server accepts 1 MiB. */
const BATCH_UNITS_MAX = 128 * 1024;

/** Reports whether the entries fill more than one batch, and the server accepts transactions with writes. */
export async function shouldBatch(client: Client, entries: readonly Entry[]): Promise<boolean> {
  if (entries.length <= BATCH_KEYS_MAX) return false;
  try {
    return (await client.features()).level >= 1;
  } catch (error) {
    // A proxy may serve only /v2. The first write reports any other problem.
    if (error instanceof EtcdError || error instanceof ClientError) return false;
    throw error;
  }
}

/** Splits files into batches, in order. A file that is too large for a transaction is alone in its batch. */
export function batchesOf(files: readonly Entry[]): Entry[][] {
  const batches: Entry[][] = [];
  let batchUnits = 0;
  for (const file of files) {
    const units = file.key.length + (file.value?.length ?? 0);
    const batch = batches.at(-1);
    batchUnits += units;
    if (batch !== undefined && batch.length < BATCH_KEYS_MAX && batchUnits <= BATCH_UNITS_MAX)
      batch.push(file);
    else {
      batches.push([file]);
      batchUnits = units;
    }
  }
  return batches;
}
