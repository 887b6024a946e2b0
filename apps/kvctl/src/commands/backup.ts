// `backup`: a copy of a member's data directory, also while the member runs. Silent unless somebody watches:
// on a terminal it says on standard error what it does and what the copy holds. That keys are missing is told to scripts, too.

import { existsSync } from "node:fs";
import { KvctlError } from "../errors.ts";
import { ExitCode } from "../exit-codes.ts";
import type { FlagValues } from "../flags.ts";
import type { Command } from "./command.ts";

export const backup: Command = {
  name: "backup",
  usage: "",
  summary: "copy a data directory, for kvd --force-new-cluster to start from",
  flags: [
    { name: "data-dir", kind: "text", help: "the member's data directory" },
    { name: "wal-dir", kind: "text", help: "its log directory, if that is elsewhere" },
    { name: "backup-dir", kind: "text", help: "where to make the copy" },
    { name: "backup-wal-dir", kind: "text", help: "where to copy the log, if that is to be elsewhere" },
  ],
  style: "members",
  sync: false,
  run: async ({ words, flags, printer }) => {
    refuseLost(words, flags);
    // Only here, because few commands touch files of members.
    const { backUp, mayHaveV3Keys, nodeFileSystem, pathsOf, whyNoLog, WalError } =
      await import("../data/work.ts");
    const dataDir = flags.text("data-dir") ?? "";
    const source = pathsOf(dataDir, { walDir: flags.text("wal-dir") ?? "" });
    const target = pathsOf(flags.text("backup-dir") ?? "", { walDir: flags.text("backup-wal-dir") ?? "" });
    const say = (text: string): void => {
      if (printer.isErrorWatched) printer.error(text);
    };
    try {
      const made = await backUp(
        { source, target },
        {
          fileSystem: nodeFileSystem,
          random: (bytes) => crypto.getRandomValues(bytes),
          onStep: (step) => say(`${step} ...`),
        },
      );
      say(
        `snapshot at index ${made.snapshotIndex}, ${made.entryCount} entries up to index ${made.lastIndex}, ` +
          `committed up to index ${made.commit}; as member ${made.metadata.nodeId} of cluster ${made.metadata.clusterId}`,
      );
      if (existsSync(source.v3Database) && (await mayHaveV3Keys(dataDir, flags.text("wal-dir") ?? ""))) {
        printer.error(
          "Warning:  the keys of etcd's v3 API are not in it, nor what gateways serve after 'gateway to-v3': etcdctl snapshot save copies those. After 'gateway to-v2' it has what gateways serve",
        );
      }
      return ExitCode.Success;
    } catch (cause) {
      if (!(cause instanceof WalError)) throw cause;
      const reason =
        cause.code === "E_EXISTS"
          ? `${cause.message} (${target.member}). Name another one, or remove that first`
          : (whyNoLog(dataDir, source.wal) ?? cause.message);
      throw new KvctlError("E_FILE", reason, { cause });
    }
  },
};

/**
 * The working directory stands in for a place that is not named. A word that no flag takes was most likely meant as one,
 * and nobody looks for a backup where they did not put it.
 */
function refuseLost([word]: readonly string[], flags: FlagValues): void {
  const missing = ["data-dir", "backup-dir"].find((name) => flags.text(name) === undefined);
  if (word === undefined || missing === undefined) return;
  const message = `nothing was copied: no flag stands in front of ${word}, and --${missing} is missing`;
  throw new KvctlError("E_ARGUMENT", message);
}
