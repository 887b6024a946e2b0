// `backup` copies a member's data directory, even while the member is running. Progress goes to stderr only
// on a terminal, but the warning about omitted v3 keys is always printed.

import { existsSync } from "node:fs";
import { KvctlError } from "../errors.ts";
import type { FlagValues } from "../cli/flags.ts";
import type { Command } from "./command.ts";

export const backup: Command = {
  name: "backup",
  usage: "",
  summary: "back up a data directory; restore the backup with kvd --force-new-cluster",
  flags: [
    { name: "data-dir", kind: "text", help: "the member's data directory" },
    { name: "wal-dir", kind: "text", help: "the member's dedicated WAL directory, if any" },
    { name: "backup-dir", kind: "text", help: "directory to write the backup to" },
    { name: "backup-wal-dir", kind: "text", help: "separate directory to write the backup's WAL to" },
  ],
  style: "members",
  run: async ({ words, flags, printer }) => {
    checkNoStrayArgument(words, flags);
    // Loaded lazily, because few commands read data directories.
    const { backUp, mayHaveV3Keys, nodeFileSystem, pathsOf, missingWalReason, WalError } =
      await import("../data/lazy.ts");
    const dataDir = flags.text("data-dir") ?? "";
    const source = pathsOf(dataDir, { walDir: flags.text("wal-dir") ?? "" });
    const target = pathsOf(flags.text("backup-dir") ?? "", { walDir: flags.text("backup-wal-dir") ?? "" });
    try {
      const made = await backUp(
        { source, target },
        {
          fileSystem: nodeFileSystem,
          random: (bytes) => crypto.getRandomValues(bytes),
          onStep: (step) => printer.hint(`${step} ...`),
        },
      );
      printer.hint(
        `snapshot at index ${made.snapshotIndex}, ${made.entryCount} entries up to index ${made.lastIndex}, ` +
          `committed up to index ${made.commit}; as member ${made.metadata.nodeId} of cluster ${made.metadata.clusterId}`,
      );
      if (existsSync(source.v3Database) && (await mayHaveV3Keys(dataDir, flags.text("wal-dir") ?? ""))) {
        printer.warn(
          "this backup contains only v2 keys. Back up v3 keys with 'etcdctl snapshot save'. Gateways serve v3 keys after 'gateway to-v3', and v2 keys after 'gateway to-v2'",
        );
      }
    } catch (cause) {
      if (!(cause instanceof WalError)) throw cause;
      const reason =
        cause.code === "E_EXISTS"
          ? `${cause.message} (${target.member}). Choose another directory, or remove this one first`
          : (missingWalReason(dataDir, source.wal) ?? cause.message);
      throw new KvctlError("E_FILE", reason, { cause });
    }
  },
};

/**
 * Rejects a stray argument if a directory flag is missing. The flag would default to the working directory,
 * so the backup would end up where the user does not expect it.
 */
function checkNoStrayArgument([word]: readonly string[], flags: FlagValues): void {
  const missing = ["data-dir", "backup-dir"].find((name) => flags.text(name) === undefined);
  if (word === undefined || missing === undefined) return;
  const message = `nothing was copied: unexpected argument ${word}, and --${missing} is missing`;
  throw new KvctlError("E_ARGUMENT", message);
}
