// Lets a repeated `undo PATH` continue an interrupted one. Otherwise it would take the partial undo for the last change,
// and revert that. While an undo of several steps runs, a hidden key next to its version key names its change.

import { EtcdErrorCode } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { runMarkOf, UNDO_KEY, VERSION_KEY } from "@kv/server/internal/history";
import { isOutOfSpace } from "../../apply/run-writer.ts";
import type { Session } from "../../connection/session.ts";
import { formatChangeName, parseChangeName } from "./change-name.ts";
import type { ChangeName } from "./change-name.ts";

/** With a TTL, the key is not a change of its own, and does not stay forever. */
const TTL_SECONDS = 86_400;

type Connection = Pick<Session, "client" | "signal">;

/** Returns the change whose undo of `root` was interrupted. `directory` is that of its run. */
export async function readUnfinished(
  { client, signal }: Connection,
  directory: string,
  root: string,
): Promise<ChangeName | undefined> {
  try {
    const [undo, version] = await client.keys.getMany([directory + UNDO_KEY, directory + VERSION_KEY], {
      stale: false,
      signal,
    });
    const [name = ""] = undo?.value?.split("/", 1) ?? [];
    if (runMarkOf(version?.value ?? null) === null || undo?.value !== name + root) return undefined;
    return parseChangeName(name) ?? undefined;
  } catch (error) {
    if (isCode(error, EtcdErrorCode.Unauthorized)) return undefined;
    throw error;
  }
}

/** Returns false if the key does not fit. The undo may be what frees the space. */
export async function markUnfinished(
  { client, signal }: Connection,
  directory: string,
  root: string,
  name: ChangeName,
): Promise<boolean> {
  try {
    await client.keys.set(directory + UNDO_KEY, formatChangeName(name) + root, {
      ttl: TTL_SECONDS,
      idempotent: true,
      signal,
    });
    return true;
  } catch (error) {
    if (isOutOfSpace(error)) return false;
    throw error;
  }
}

export async function markFinished({ client, signal }: Connection, directory: string): Promise<void> {
  try {
    const [mark] = await client.keys.getMany([directory + UNDO_KEY], { stale: false, signal });
    if (mark) await client.keys.delete(mark.key, { signal });
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.KeyNotFound)) throw error;
  }
}
