// Reaches a key under its own name after it has moved to `KEY/~value`, as it does when a v3 client locks it.

import { EtcdErrorCode } from "@kv/client";
import type { KeyResult, Node } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { isV3LockKey } from "@kv/shared/contender-keys";
import { canMove, valuePathIn } from "@kv/store/internal";
import type { Session } from "../connection/session.ts";
import { nullOnFailure } from "../errors/format-error.ts";
import { KvctlError } from "../errors/kvctl-error.ts";
import { rootOf } from "./key-path.ts";

type Connection = Pick<Session, "client" | "signal">;

/** The conditions of a write. */
export interface Conditions {
  readonly prevValue?: string | undefined;
  readonly prevIndex?: number | undefined;
  readonly prevExist?: true;
}

/** Each failed attempt means that another client has moved the key. */
const ATTEMPTS_MAX = 100;

/** Reports whether the feature level is 2 or higher. Below that, `~value` is an ordinary name. */
export async function hasMoves({ client, signal }: Connection): Promise<boolean> {
  return ((await client.features({ signal }).catch(nullOnFailure))?.level ?? 0) >= 2;
}

/**
 * Returns the path of a key's file, and the file if it exists, or null for an ordinary directory. A directory with
 * nothing but a lock's keys counts as a missing key.
 */
export async function locate(
  { client, signal }: Connection,
  home: string,
  stale = false,
): Promise<{ path: string; file: Node | null } | null> {
  for (let path = home; ; path = valuePathIn(path)) {
    const [node = null, file = null] = await client.keys.getMany([path, valuePathIn(path)], {
      stale,
      signal,
    });
    if (node?.dir !== true) return { path, file: node };
    if (file?.dir === true) continue;
    return file !== null || (await isLock({ client, signal }, path))
      ? { path: valuePathIn(path), file }
      : null;
  }
}

/** Also holds if the lock has been released, or its key written, since the directory was read. */
async function isLock({ client, signal }: Connection, path: string): Promise<boolean> {
  let isEmpty = true;
  try {
    for await (const node of client.keys.list(path, { hidden: false, stale: false, signal })) {
      if (!isV3LockKey(node.key, node)) return node.key === path || node.key === valuePathIn(path);
      isEmpty = false;
    }
    return !isEmpty;
  } catch (error) {
    if (isCode(error, EtcdErrorCode.KeyNotFound)) return true;
    throw error;
  }
}

/** Calls `write` for a key, and again wherever the key has moved. If possible, it first moves the key back. */
export async function writeKey(
  session: Connection,
  key: string,
  conditions: Conditions,
  write: (path: string, conditions: Conditions) => Promise<KeyResult>,
): Promise<KeyResult> {
  const { NotFile, NotDirectory, KeyNotFound, Unauthorized } = EtcdErrorCode;
  const home = rootOf(key);
  const first = write(key, conditions);
  let [result, path, expected] = [first, home, conditions];
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++, result = write(path, expected)) {
    // An update with an empty value succeeds on a directory.
    const outcome = await result.then(
      ({ node }) => node.dir,
      (error: unknown) => error,
    );
    if (expected.prevExist && isCode(outcome, KeyNotFound, Unauthorized)) return first;
    const isMisplaced =
      outcome === true || isCode(outcome, NotFile) || (path !== home && isCode(outcome, NotDirectory));
    // The failed check of a write with a lease does not say what it has found.
    if (!(isMisplaced || outcome instanceof KvctlError) || !canMove(home) || !(await hasMoves(session)))
      break;
    const place = await locate(session, home).catch((error: unknown) => {
      if (!isCode(error, Unauthorized)) throw error;
      // A user who may only write has to try both paths.
      expected = { ...expected, prevExist: true };
      return { path: path === home ? valuePathIn(home) : home, file: null };
    });
    if (place === null || (!isMisplaced && place.path === path)) break;
    const { file } = place;
    const { prevValue = file?.value, prevIndex = file?.modifiedIndex } = expected;
    path = place.path;
    if (
      attempt > 0 ||
      path === home ||
      file === null ||
      prevValue !== file.value ||
      prevIndex !== file.modifiedIndex
    )
      continue;
    const index = await moveUp(session, file, home).catch(nullOnFailure);
    if (index !== null) [path, expected] = [home, { ...expected, prevIndex: expected.prevIndex && index }];
  }
  return result;
}

/**
 * Replaces the directory `key` with its `~value` file, and returns the file's new index. Returns null if the file stays,
 * where it is still the same v3 key.
 */
export async function moveUp(
  { client, signal }: Connection,
  file: Node | null | undefined,
  key: string,
): Promise<number | null> {
  if (typeof file?.value !== "string") return null;
  const { value, lease, ttl } = file;
  // The directory has the value only if it holds nothing else.
  const txn = client.txn().check(file).check({ key, value }).delete(key, { recursive: true });
  txn.set(key, value, lease === undefined ? { ttl: ttl === null ? undefined : Math.max(1, ttl) } : { lease });
  try {
    const { ok, index } = await txn.commit({ signal });
    return ok ? index : null;
  } catch (error) {
    if (isCode(error, EtcdErrorCode.LeaseNotFound, EtcdErrorCode.LimitExceeded)) return null;
    throw error;
  }
}
