// Replaces a file atomically and durably.

import { open, rename, rm, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { nodeFileSystem } from "@kv/wal";

/** Writes `temporary`, which only its owner can read, and renames it to `path`. Removes it after a failure. */
export async function writeAtomically(
  path: string,
  temporary: string,
  content: string | AsyncIterable<Uint8Array>,
): Promise<void> {
  const file = await open(temporary, "w", 0o600);
  try {
    await writeFile(file, content);
    await file.sync();
    await rename(temporary, path);
  } finally {
    await file.close();
    await rm(temporary, { force: true });
  }
  await nodeFileSystem.syncDirectory(dirname(path));
}
