// Exports and imports subtrees.

import { readNodes, secondsLeftOf } from "../keys/value.ts";
import type { EventNode } from "../live/messages.ts";
import { client, Code, ConsoleError, ignoreNotFound, isCode, requestJson } from "../session/api.ts";
import { fromClient } from "../session/wire.ts";
import { contentOf, formatEntry, hasContent } from "./entries.ts";
import type { Step } from "./plan.ts";

/** Browsers allow six connections per host, and the console needs some for other requests. */
const CONCURRENCY = 4;
/** Error codes which mean that a key differs from what the plan expected. */
const CONFLICT_CODES = [
  Code.CompareFailed,
  Code.KeyExists,
  Code.KeyNotFound,
  Code.NotFile,
  Code.NotDirectory,
];

/** Reads a directory and its descendants, parents first. Returns none if it does not exist. */
export async function readTree(root: string): Promise<readonly EventNode[]> {
  try {
    const listing = client().keys.list(`${root}/`, { recursive: true, self: true, stale: false });
    const [own, ...descendants] = await Array.fromAsync(listing, fromClient);
    return own === undefined ? [] : [{ ...own, key: root }, ...descendants];
  } catch (error) {
    if (isCode(error, Code.Unauthorized))
      throw new ConsoleError(`This requires read permission on every key under ${root || "/"}.`);
    return ignoreNotFound(error) ?? [];
  }
}

/**
 * Returns the text of an export. As in `kvctl export`, a leased key gets its lease's remaining time as a TTL, so that
 * an import cannot make it permanent. That TTL is 1 for the keys with `unknownLeases`.
 */
export async function exportTree(
  root: string,
): Promise<{ readonly text: string; readonly unknownLeases: number }> {
  const nodes = await readTree(root);
  const leases = new Set(nodes.flatMap(({ lease }) => lease ?? []));
  const remaining = await readRemaining(leases.values());
  const lines = nodes.map((node) => {
    const { key = "", lease } = node;
    const secondsLeft = lease === undefined ? secondsLeftOf(node) : (remaining.get(lease) ?? 0);
    const ttl = secondsLeft === null ? null : Math.max(1, secondsLeft); // import requires a positive TTL
    return `${formatEntry({ key: key.slice(root.length), value: contentOf(node), ttl })}\n`;
  });
  return { text: lines.join(""), unknownLeases: leases.size - remaining.size };
}

/** Returns the remaining seconds of each lease that still exists and that the user may read. */
async function readRemaining(ids: IterableIterator<string>): Promise<ReadonlyMap<string, number>> {
  const seconds = new Map<string, number>();
  const work = async (): Promise<void> => {
    for (const id of ids) {
      try {
        seconds.set(id, (await requestJson<{ remaining: number }>(`/kv/leases/${id}`)).remaining);
      } catch (error) {
        if (!isCode(error, Code.LeaseNotFound)) throw error;
      }
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, work));
  return seconds;
}

/**
 * Applies an import, creating directories first and in order. Calls `onDone` for each completed step, and
 * starts no write after `gone` is aborted.
 *
 * @returns the steps skipped because of a concurrent write, in the order of `steps`.
 * @throws on any other failure, leaving the import partially applied.
 */
export async function executeImport(
  steps: readonly Step[],
  onDone: (step: Step) => void,
  gone: AbortSignal,
): Promise<readonly Step[]> {
  const conflicts = new Set<Step>();
  let isStopped = false;
  const write = async (step: Step): Promise<void> => {
    const { key, entry, now } = step;
    try {
      await client().keys.set(key, entry.value ?? "", {
        ...(entry.value === null && { dir: true }),
        ...(now === null ? { prevExist: false } : { prevIndex: now.index }),
        ttl: entry.ttl,
      });
    } catch (error) {
      if (!isCode(error, ...CONFLICT_CODES)) {
        isStopped = true;
        throw error;
      }
      // An identical value counts as success. It may be this import's own write, whose response was lost.
      const isThere = entry.value === null ? isCode(error, Code.KeyExists) : await holds(key, entry.value);
      if (!isThere) {
        conflicts.add(step);
        return;
      }
    }
    onDone(step);
  };
  for (const step of steps) if (step.entry.value === null && !gone.aborted) await write(step);
  const files = steps.filter(({ entry }) => entry.value !== null).values();
  const work = async (): Promise<void> => {
    for (const step of files) {
      if (isStopped || gone.aborted) return;
      await write(step);
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, work));
  return steps.filter((step) => conflicts.has(step));
}

async function holds(key: string, value: string | Uint8Array): Promise<boolean> {
  const now = await readNodes([key], new AbortController().signal).catch(() => null);
  return now?.nodes.some((node) => hasContent(node, value)) === true;
}
