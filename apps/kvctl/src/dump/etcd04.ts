// Parses an etcd 0.4 snapshot (`GET /v2/migration/snapshot`). It contains the store's tree as JSON, in which
// only directories have `Children`.

import { KvctlError } from "../errors/kvctl-error.ts";
import type { Entry } from "./format.ts";
import { isWithin } from "../tree/key-path.ts";

/** The minimum TTL of an imported key, as in etcdctl, because the snapshot may be old. */
const MINIMUM_TTL_SECONDS = 300;

export interface DumpOptions {
  /** Hidden keys to include, with their descendants. */
  readonly hidden: readonly string[];
  /** The current Unix time in milliseconds. */
  readonly nowMs: number;
}

/**
 * Returns the snapshot's entries, with each directory before its contents.
 *
 * @throws {KvctlError} E_FILE for an invalid file, including ones that etcdctl treats as empty
 */
export function parseDump(text: string, options: DumpOptions): readonly Entry[] {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch (cause) {
    throw notADump("invalid JSON", cause);
  }
  if (!isRecord(parsed) || !isRecord(parsed["Root"])) throw notADump('missing "Root"');
  return [...entriesBelow(parsed["Root"], "", options)];
}

function* entriesBelow(
  directory: Readonly<Record<string, unknown>>,
  path: string,
  options: DumpOptions,
): Generator<Entry> {
  const children = directory["Children"];
  if (!isRecord(children)) return;
  for (const [name, child] of Object.entries(children)) {
    const key = `${path}/${name}`;
    if (name.startsWith("_") && !options.hidden.some((wanted) => isAtOrBelow(key, wanted))) continue;
    if (!isRecord(child)) throw notADump(`${key} is not a node`);
    const { Value: value, Children: grandchildren } = child;
    const ttl = ttlOf(child["ExpireTime"], key, options.nowMs);
    if (isRecord(grandchildren)) {
      yield { key, value: null, ttl };
      yield* entriesBelow(child, key, options);
    } else if (typeof value === "string") yield { key, value, ttl };
    else throw notADump(`${key} has no value`);
  }
}

/** Returns the TTL in seconds, or null for Go's zero time (year 1), which means no expiry. */
function ttlOf(expireTime: unknown, key: string, nowMs: number): number | null {
  if (expireTime === undefined || (typeof expireTime === "string" && expireTime.startsWith("0001-")))
    return null;
  const expiresMs = typeof expireTime === "string" ? Date.parse(expireTime) : Number.NaN;
  if (Number.isNaN(expiresMs)) throw notADump(`${key} has an invalid ExpireTime`);
  return Math.max(MINIMUM_TTL_SECONDS, Math.ceil((expiresMs - nowMs) / 1_000));
}

function isAtOrBelow(key: string, directory: string): boolean {
  return isWithin(key, `/${directory.replaceAll(/^\/+|\/+$/g, "")}`);
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function notADump(problem: string, cause?: unknown): KvctlError {
  return new KvctlError("E_FILE", `invalid etcd 0.4 snapshot: ${problem}`, { cause });
}
