// Loads the web console's files from the build output. The standalone executable replaces this module.

import { existsSync } from "node:fs";
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import type { ConsoleFiles } from "@kv/server";

const GZIP_SUFFIX = ".gz";

/** The folder next to the bundle, then the last build's folder for runs from source. */
const FOLDERS = ["console", "../../dist/console"].map((folder) => join(import.meta.dirname, folder));

/** Returns a loader for the files, or null if the console was not built. */
export function findConsoleFiles(): (() => Promise<ConsoleFiles>) | null {
  const folder = FOLDERS.find((path) => existsSync(path));
  return folder === undefined ? null : () => readFiles(folder);
}

async function readFiles(folder: string): Promise<ConsoleFiles> {
  const names = (await readdir(folder)).filter((name) => name.endsWith(GZIP_SUFFIX));
  const files = names.map(
    async (name) => [name.slice(0, -GZIP_SUFFIX.length), await readFile(join(folder, name))] as const,
  );
  return {
    build: await readFile(join(folder, "build.txt"), "utf8"),
    files: new Map(await Promise.all(files)),
  };
}
