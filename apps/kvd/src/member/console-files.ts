// Where the files of the console are: built with this program, beside it. In the executable that needs no Node this
// module is replaced.

import { existsSync } from "node:fs";
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import type { ConsoleFiles } from "@kv/server";

const PACKED = ".gz";

/** Beside the built program; run from its sources, it takes what was built last. */
const FOLDERS = ["console", "../dist/console"].map((folder) => join(import.meta.dirname, folder));

/** What reads them; null when there are none. */
export function findConsoleFiles(): (() => Promise<ConsoleFiles>) | null {
  const folder = FOLDERS.find((one) => existsSync(one));
  return folder === undefined ? null : () => readFiles(folder);
}

async function readFiles(folder: string): Promise<ConsoleFiles> {
  const names = (await readdir(folder)).filter((name) => name.endsWith(PACKED));
  const files = names.map(
    async (name) => [name.slice(0, -PACKED.length), await readFile(join(folder, name))] as const,
  );
  return {
    build: await readFile(join(folder, "build.txt"), "utf8"),
    files: new Map(await Promise.all(files)),
  };
}
