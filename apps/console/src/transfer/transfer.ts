// Exports and imports subtrees.

import { encodeKey } from "../keys/path.ts";
import { readValue } from "../keys/shown.ts";
import { secondsLeftOf } from "../keys/value.ts";
import { ApiError, ignoreNotFound, request, requestJson, Code } from "../session/api.ts";
import { readableForm } from "../session/me.ts";
import { formatEntry, nodesOf, type TreeNode } from "./entries.ts";
import type { Step } from "./plan.ts";

/** Browsers allow six connections per host, and the console needs some for other requests. */
const CONCURRENCY = 4;
/** Error codes which mean that a key differs from what the plan expected. */
const CONFLICT_CODES: ReadonlySet<number> = new Set([
  Code.CompareFailed,
  Code.Exists,
  Code.NotFound,
  Code.NotAFile,
  Code.NotADirectory,
]);

/** Reads a subtree, or returns null if it does not exist. @throws {ApiError} */
export async function readTree(root: string): Promise<TreeNode | null> {
  try {
    const query = "recursive=true&sorted=true";
    const path = `/v2/keys${encodeKey(readableForm(root) ?? root)}?${query}`;
    const { node }: { node: TreeNode } = await requestJson(path);
    return node;
  } catch (error) {
    if (error instanceof ApiError && error.code === Code.Unauthorized)
      throw new ApiError(401, 0, `This requires read permission on every key under ${root || "/"}.`);
    return ignoreNotFound(error);
  }
}

/** Returns the export's text and the keys skipped because their values are binary. @throws {ApiError} */
export async function exportTree(
  root: string,
): Promise<{ readonly text: string; readonly left: readonly string[] }> {
  const tree = await readTree(root);
  const left: string[] = [];
  const lines: string[] = [];
  const { signal } = new AbortController();
  for (const node of tree === null ? [] : nodesOf(tree)) {
    const key = node.key ?? "";
    const secondsLeft = secondsLeftOf(node);
    const ttl = secondsLeft === null ? null : Math.max(1, secondsLeft); // import requires a positive TTL
    if (node.dir === true) lines.push(formatEntry({ key: key.slice(root.length), value: null, ttl }));
    else if (node.value?.includes("\ufffd") === true && !(await readValue(key, signal))?.text) left.push(key);
    else lines.push(formatEntry({ key: key.slice(root.length), value: node.value ?? "", ttl }));
  }
  return { text: lines.map((line) => `${line}\n`).join(""), left };
}

/**
 * Applies an import, creating directories first and in order. Calls `onDone` for each completed step, and
 * starts no write after `gone` is aborted.
 *
 * @returns the steps skipped because of a concurrent write or an existing hidden key.
 * @throws {ApiError} on any other failure, leaving the import partially applied.
 */
export async function executeImport(
  steps: readonly Step[],
  onDone: (step: Step) => void,
  gone: AbortSignal,
): Promise<readonly Step[]> {
  const conflicts: Step[] = [];
  let isStopped = false;
  const write = async (step: Step): Promise<void> => {
    const { key, entry, now } = step;
    const form = {
      ...(entry.value === null ? { dir: "true" } : { value: entry.value }),
      ...(entry.ttl === null ? {} : { ttl: String(entry.ttl) }),
      ...(now === null ? { prevExist: "false" } : { prevIndex: String(now.index) }),
    };
    try {
      await request(`/v2/keys${encodeKey(key)}`, { method: "PUT", form });
    } catch (error) {
      const hasConflict = error instanceof ApiError && CONFLICT_CODES.has(error.code);
      if (!hasConflict) {
        isStopped = true;
        throw error;
      }
      // An identical value counts as success. It may be this import's own write, whose response was lost.
      const isThere = entry.value === null ? error.code === Code.Exists : await holds(key, entry.value);
      if (!isThere) {
        conflicts.push(step);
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
  return conflicts;
}

async function holds(key: string, text: string): Promise<boolean> {
  const now = await readValue(key, new AbortController().signal).catch(() => null);
  return now?.text === text;
}
