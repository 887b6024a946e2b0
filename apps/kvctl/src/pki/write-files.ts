// Writes a set of certificates, keys and settings. If a write fails, it removes what it has created.

import { randomUUID } from "node:crypto";
import { chmodSync, chownSync, mkdirSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { nodeFileSystem } from "@kv/wal";
import { codeOf, KvctlError } from "../errors/kvctl-error.ts";
import { systemReason } from "../io/text-file.ts";

export interface OutputFile {
  readonly path: string;
  readonly text: string;
  /** What to do if the file exists. Default: fail. */
  readonly ifExists?: "keep" | "replace" | undefined;
}

/**
 * Writes the files durably, and replaces existing ones only after all writes have succeeded. New keys get mode
 * 0600 and new directories 0700. A replaced file keeps its mode.
 *
 * @throws {KvctlError} E_FILE
 */
export async function writeFiles(files: readonly OutputFile[]): Promise<void> {
  const changedDirectories = new Set<string>();
  const created: string[] = [];
  const staged = new Map<string, string>();
  let current = "";
  try {
    for (const { path, text, ifExists } of files) {
      current = path;
      const directory = mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
      if (directory !== undefined) created.push(directory);
      // The file's directory changes, and so does the parent of each new directory.
      const top = dirname(resolve(directory ?? path));
      for (let entry = resolve(path); entry !== top; entry = dirname(entry))
        changedDirectories.add(dirname(entry));
      const old = statSync(path, { throwIfNoEntry: false });
      if (old !== undefined && ifExists === "keep") continue;
      const isReplaced = old !== undefined && ifExists === "replace";
      const target = isReplaced ? `${path}.${randomUUID()}` : path;
      try {
        writeFileSync(target, text, { flag: "wx", flush: true, mode: path.endsWith(".key") ? 0o600 : 0o644 });
      } catch (error) {
        if (codeOf(error) !== "EEXIST") created.push(target);
        throw error;
      }
      created.push(target);
      if (!isReplaced) continue;
      // If root renews the files of a running member, kvd must still be able to read them.
      if (process.geteuid?.() === 0) chownSync(target, old.uid, old.gid);
      // The group's permissions on a key must not pass to another group.
      else if (path.endsWith(".key") && (old.mode & 0o070) !== 0) chownSync(target, -1, old.gid);
      chmodSync(target, old.mode & 0o777);
      staged.set(target, path);
    }
    for (const [target, path] of staged) renameSync(target, (current = path));
    for (current of changedDirectories) await nodeFileSystem.syncDirectory(current);
  } catch (cause) {
    for (const path of created) rmSync(path, { recursive: true, force: true });
    throw new KvctlError("E_FILE", `Error:  cannot write ${current}: ${systemReason(cause)}`, { cause });
  }
}
