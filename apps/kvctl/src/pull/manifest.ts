// The manifest records which files and directories of a folder belong to `pull`, and whether their reload is outstanding.

import { constants } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { argumentError, codeOf } from "../errors/kvctl-error.ts";
import { systemReason } from "../io/text-file.ts";
import { parentsOf } from "../tree/key-path.ts";

/** It has a leading dot and no extension, so that patterns such as `*` and `*.json` do not match it. */
export const MANIFEST_NAME = ".kvctl-pull";

export interface Manifest {
  /** The directory in kv that the files come from. */
  readonly directory: string;
  /** Relative paths, with slashes. */
  readonly files: readonly string[];
  /** The directories that `pull` has created. It removes them when their last key is gone. */
  readonly created: readonly string[];
  /**
   * The directories from a manifest of kvctl 1.1, which does not record who created them. `pull` removes one only
   * if a file needs its path.
   */
  readonly unrecorded: readonly string[];
  readonly etcdIndex: number;
  /** While `installing`, the folder may mix two versions, and `files` lists both. */
  readonly state: "installing" | "reloading" | "done";
}

/** Returns whether a relative path stays in its folder, and avoids kvctl's own files and Git's hooks. */
export function isSafePath(path: string): boolean {
  return path.isWellFormed() && !/\p{Cc}/u.test(path) && path.toLowerCase().split("/").every(isSafeName);
}

function isSafeName(name: string): boolean {
  return !["", ".", "..", ".git"].includes(name) && !name.includes(MANIFEST_NAME);
}

/**
 * Returns the folder's manifest, or an empty one.
 *
 * @throws {KvctlError} if it is invalid or belongs to another directory
 */
export async function readManifest(folder: string, directory: string): Promise<Manifest> {
  const path = join(folder, MANIFEST_NAME);
  let manifest: Manifest;
  try {
    manifest = JSON.parse(await readFile(path, { encoding: "utf8", flag: constants.O_NOFOLLOW }));
    if (!Object.hasOwn(manifest, "created"))
      manifest = { ...manifest, created: [], unrecorded: [...new Set(manifest.files.flatMap(parentsOf))] };
    const { files, created, unrecorded } = manifest;
    if (![files, created, unrecorded].every((paths) => paths.every(isSafePath)))
      throw new Error("it lists an invalid path");
  } catch (error) {
    if (codeOf(error) === "ENOENT")
      return { directory, files: [], created: [], unrecorded: [], etcdIndex: 0, state: "done" };
    const hint = codeOf(error) === "EACCES" ? "run pull as its owner" : "repair it, or empty the folder";
    throw argumentError(`cannot read ${path}: ${systemReason(error)}; ${hint}`);
  }
  if (manifest.directory !== directory)
    throw argumentError(
      `${folder} has the files of ${manifest.directory}; use another folder, or empty this one`,
    );
  return manifest;
}
