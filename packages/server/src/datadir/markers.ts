// Records --replace-etcd3 in the member directory. The switch makes a trusted CA require certificates, so a later
// start that lacks the flag must not fall back to etcd 2's rules.

import { join } from "node:path";
import type { FileSystem } from "@kv/wal";
import { z } from "zod";
import type { StartContext } from "../start/bootstrap.ts";
import { StateFile } from "./state-file.ts";

const NAME = "replace-etcd3";

/** Durably records the switch. Idempotent. @throws {StartError} */
export async function recordReplacement(context: Pick<StartContext, "fileSystem" | "paths">): Promise<void> {
  const { fileSystem, paths } = context;
  // A restart must not need free disk space. An earlier process may have been killed before its fsync.
  if ((await fileSystem.status(join(paths.member, NAME))) !== null)
    await fileSystem.syncDirectory(paths.member);
  else await new StateFile(context, NAME, z.object({})).write({});
}

/** Returns the path of the file that records the switch, or null. */
export async function findReplacementMarker(dataDir: string, fileSystem: FileSystem): Promise<string | null> {
  const list = async (directory: string): Promise<readonly string[]> =>
    (await fileSystem.status(directory))?.isDirectory ? fileSystem.list(directory) : [];
  const files = await list(join(dataDir, "member"));
  if (files.includes(NAME)) return join(dataDir, "member", NAME);
  if (files.some((name) => !name.endsWith(".tmp"))) return null;
  // The member may have crashed between moving its data aside and recording the switch again.
  for (const name of await list(dataDir)) {
    const path = join(dataDir, name, "member", NAME);
    if (name.startsWith("replaced-") && (await fileSystem.status(path)) !== null) return path;
  }
  return null;
}
