// Writes entries to a server, for `import`: whatever the source. A write that may have been carried out is
// repeated, because a second time changes nothing.

import { ClientError, EtcdError, EtcdErrorCode } from "@kv/client";
import type { Client, KeyResult } from "@kv/client";
import { KvctlError } from "./errors.ts";
import { ExitCode } from "./exit-codes.ts";
import { isConnectionFailure } from "./failure.ts";
import type { Entry } from "./subtree.ts";

/** How to write. */
export interface WriteEntriesOptions {
  /** In front of all keys. With a slash at its end it is asked for itself with that, as rights to `/a/*` want it. */
  readonly root: string;
  /** How many files are written at a time; at least 1. */
  readonly concurrency: number;
  /** How long a server that has taken something before may be away; default: it may not. */
  readonly patienceMs?: number;
  /** The same servers without a password. Files that guests may write go that way: a password costs etcd 70 ms each time. */
  readonly guest?: Client;
  /** Called after each entry. */
  readonly onWritten: (entry: Entry) => void;
}

/**
 * Writes all entries: directories first, one after the other, then the files. Not ended by --total-timeout:
 * what is to be written may be much. A directory whose TTL was over before the end gets it again. Resolves with the
 * greatest index that a file has got; 0 without files.
 *
 * @throws what the client throws for the first entry that fails; nothing new is begun then
 */
export async function writeEntries(
  client: Client,
  entries: readonly Entry[],
  { root, concurrency, patienceMs = 0, guest, onWritten }: WriteEntriesOptions,
): Promise<number> {
  const startMs = performance.now();
  const insist = insisting(patienceMs);
  const above = root.replace(/\/+$/, "");
  const pathOf = (key: string): string => (key === "" && above !== "" ? root : above + key);
  for (const entry of entries) {
    if (entry.value !== null) continue;
    const path = pathOf(entry.key);
    // The root is there and cannot be written.
    if (path !== "") await insist(() => writeDirectory(client, path, entry.ttl));
    onWritten(entry);
  }
  // Shared by all workers, so each file is written by one of them.
  const files = entries.values();
  const set = settingAs(client, guest);
  let hasFailed = false;
  let index = 0;
  const work = async (): Promise<void> => {
    for (const entry of files) {
      if (hasFailed) return;
      const { key, value, ttl } = entry;
      if (value === null) continue;
      try {
        const { node } = await insist(() => set(pathOf(key), value, ttl));
        index = Math.max(index, node.modifiedIndex);
      } catch (error) {
        hasFailed = true;
        throw error;
      }
      onWritten(entry);
    }
  };
  const workers = Array.from({ length: concurrency }, work);
  // All of them have ended before the count is told.
  await Promise.allSettled(workers);
  await Promise.all(workers);
  // Files that came behind its end have made the directory anew, and without a TTL they would stay for ever.
  const lastedSeconds = (performance.now() - startMs) / 1_000 + CLOCK_SECONDS;
  for (const { key, value, ttl } of entries) {
    if (value === null && ttl !== null && ttl <= lastedSeconds)
      await insist(() => limitDirectory(client, pathOf(key), ttl));
  }
  return index;
}

/** Writes files as a guest where that is allowed. etcd logs each refusal, so a directory is tried once. */
function settingAs(
  client: Client,
  guest: Client | undefined,
): (path: string, value: NonNullable<Entry["value"]>, ttl: number | null) => Promise<KeyResult> {
  const closed = new Set<string>();
  return async (path, value, ttl) => {
    const options = { ttl: ttl ?? undefined, idempotent: true };
    const directory = path.slice(0, path.lastIndexOf("/"));
    if (guest !== undefined && !closed.has(directory)) {
      try {
        return await guest.keys.set(path, value, options);
      } catch (error) {
        // Not only etcd refuses: a proxy in front of it may want the password, too.
        if (!(error instanceof EtcdError || error instanceof ClientError) || mayPass(error)) throw error;
        closed.add(directory);
      }
    }
    return client.keys.set(path, value, options);
  };
}

/** Of an import; longer than an election or a restart takes. */
export const IMPORT_PATIENCE_MS = 15_000;

const RETRY_MS = 200;

/**
 * Repeats what fails while a new leader is elected, or a disk stands still, until nothing has succeeded for `patienceMs`.
 * What fails before anything has succeeded does so at once: nobody may be there.
 */
export function insisting(patienceMs: number): <T>(write: () => Promise<T>) => Promise<T> {
  let succeededAtMs = Number.NEGATIVE_INFINITY;
  return async (write) => {
    for (;;) {
      try {
        const result = await write();
        succeededAtMs = performance.now();
        return result;
      } catch (error) {
        if (!mayPass(error) || performance.now() - succeededAtMs >= patienceMs) throw error;
      }
      const { setTimeout: delay } = await import("node:timers/promises"); // only here, for the sake of the start
      await delay(RETRY_MS);
    }
  };
}

function mayPass(error: unknown): boolean {
  if (error instanceof KvctlError) return error.code === "E_AWAY";
  if (error instanceof EtcdError) return error.status >= 500;
  // A proxy in front of the members says in its own words that it reaches none.
  const isProxy = error instanceof ClientError && error.code === "E_BAD_RESPONSE";
  return isConnectionFailure(error) || (isProxy && (error.attempts.at(-1)?.status ?? 0) >= 500);
}

/** The leader's clock ends a TTL, and may be ahead of the one that began it. */
const CLOCK_SECONDS = 2;

async function limitDirectory(client: Client, path: string, ttl: number): Promise<void> {
  if (path === "") return;
  try {
    // One that has not ended keeps the end it has: clients may have moved it, and `gateway to-v2` compares it.
    const { node } = await client.keys.get(path, { quorum: true });
    if (node.dir && node.expiration === null) await setEnd(client, path, ttl);
  } catch (error) {
    // Over, and nothing came behind it.
    if (!(error instanceof EtcdError && error.errorCode === EtcdErrorCode.KeyNotFound)) throw error;
  }
}

async function writeDirectory(client: Client, path: string, ttl: number | null): Promise<void> {
  try {
    await client.keys.setDir(path, { ttl: ttl ?? undefined, idempotent: true }); // also in place of a file, which an update would only empty
  } catch (error) {
    if (!(error instanceof EtcdError && error.errorCode === EtcdErrorCode.NotFile)) throw error;
    if (ttl !== null || (await mayEnd(client, path))) await setEnd(client, path, ttl);
  }
}

/** Whether a directory has a TTL, or the user may write it and not read. */
async function mayEnd({ keys }: Client, path: string): Promise<boolean> {
  try {
    return (await keys.get(path, { quorum: true })).node.expiration !== null;
  } catch (error) {
    if (error instanceof EtcdError && error.status === 401) return true;
    throw error;
  }
}

/**
 * Of a directory that is there. etcd 3.5 refuses each update of one, as if the cluster had failed, and loses other writes by
 * one that it finds in the log of 3.4: so none is sent that changes nothing.
 */
async function setEnd({ keys }: Client, path: string, ttl: number | null): Promise<void> {
  try {
    await keys.updateDir(path, { ttl: ttl ?? undefined, idempotent: true });
  } catch (cause) {
    if (!isRefusedUpdate(cause)) throw cause;
    const cure = "unless it has other keys that are needed, remove it there, and try again";
    throw new KvctlError(
      "E_COMMAND",
      `Error:  etcd 3.5 cannot change the TTL of the directory ${path}: ${cure}`,
      {
        exitCode: ExitCode.ServerError,
        cause,
      },
    );
  }
}

function isRefusedUpdate(error: unknown): boolean {
  if (!(error instanceof EtcdError || error instanceof ClientError)) return false;
  return error.attempts.some(({ message }) => /nodePath .* Not a file/s.test(message));
}
