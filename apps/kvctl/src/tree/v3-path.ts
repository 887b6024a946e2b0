// Names the file of a v3 key in the errors of commands that took the key for a path.

import { EtcdErrorCode } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { pathOfKey } from "@kv/store/internal";
import type { Session } from "../connection/session.ts";
import { bareMessage, isDeadline, nullOnFailure } from "../errors/format-error.ts";
import { failure } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import { shellWord } from "../io/shell-quote.ts";
import { rootOf } from "./key-path.ts";

/** Returns a sentence that names the path of a v3 key, or null if the key is its own path. */
export function v3PathNote(key: string): string | null {
  const path = v3PathOf(key);
  return path && `The v3 key ${onOneLine(shellWord(key))} has the path ${onOneLine(shellWord(path))}`;
}

/** Like `v3PathNote`, but only if the cluster serves the v3 API and the path exists. */
async function findV3Path({ client, signal }: Session, key: string): Promise<string | null> {
  const path = v3PathOf(key);
  try {
    if (path === null || (await client.features({ signal })).level < 2) return null;
    const { reads } = await client.txn().get(path).commit({ stale: true, signal });
    return reads[0] ? v3PathNote(key) : null;
  } catch (error) {
    return isDeadline(error) ? null : nullOnFailure(error);
  }
}

/** Rethrows the error of a read. If the key is missing but exists as a v3 key, the error says where. */
export async function explainMissing(session: Session, key: string, error: unknown): Promise<never> {
  const isMissing = isCode(error, EtcdErrorCode.KeyNotFound, EtcdErrorCode.NotDirectory);
  const note = isMissing ? await findV3Path(session, key) : null;
  throw note === null ? error : failure(`${bareMessage(error)}\n${note}`, error);
}

function v3PathOf(key: string): string | null {
  const path = pathOfKey(key);
  return rootOf(key) === "" || path === rootOf(key) ? null : path;
}
