// Reads a key for `get` and `ls`.

import { EtcdErrorCode } from "@kv/client";
import type { GetOptions, KeyResult } from "@kv/client";
import { isCode } from "@kv/client/internal";
import type { Session } from "../connection/session.ts";
import { explainMissing } from "./v3-path.ts";

/** Reads a key with its exact bytes. If the server cannot return them, the result has U+FFFD, and `isExact` is false. */
export async function readKey(
  session: Session,
  key: string,
  options: GetOptions,
): Promise<KeyResult & { readonly isExact: boolean }> {
  const read = async (isExact: boolean): Promise<KeyResult & { readonly isExact: boolean }> => {
    const result = await session.client.keys
      .get(key, { ...options, preserveBytes: isExact, signal: session.signal })
      .catch((error: unknown) => explainMissing(session, key, error));
    return { ...result, isExact };
  };
  try {
    return await read(true);
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.NotImplemented)) throw error;
    return read(false);
  }
}
