// `backup --to` downloads a backup file, and `restore` writes a data directory from one. `backup --data-dir`
// copies a member's data directory, even while the member is running.

import { type Flag, usageError } from "../flags/flags.ts";
import type { Command } from "../cli/command.ts";

const DOWNLOAD_FLAGS: readonly Flag[] = [
  { name: "to", kind: "text", help: "directory to download a backup file to, or - for stdout" },
  {
    name: "keep",
    kind: "integer",
    help: "with --to, remove all but this many backups afterwards (default: keep all)",
  },
  {
    name: "stale",
    kind: "boolean",
    help: "with --to, back up the most advanced endpoint; works without quorum",
  },
];

const COPY_FLAGS: readonly Flag[] = [
  { name: "data-dir", kind: "text", help: "copy this data directory instead of downloading a backup" },
  { name: "wal-dir", kind: "text", help: "the member's dedicated WAL directory, if any" },
  { name: "backup-dir", kind: "text", help: "directory to write the copy to" },
  { name: "backup-wal-dir", kind: "text", help: "separate directory to write the copy's WAL to" },
];

export const backup: Command = {
  name: "backup",
  usage: "",
  summary: "download a backup of the cluster, or copy a data directory",
  example: "kvctl backup --to /var/backups/kv --keep 14",
  hasJson: true,
  flags: [...DOWNLOAD_FLAGS, ...COPY_FLAGS],
  sync: false,
  style: "members",
  run: async (call) => {
    const { words, flags } = call;
    if (words.length > 0) throw usageError(`unexpected argument ${words[0]}`, "kvctl backup");
    const directory = flags.text("to");
    const misplaced = (directory === undefined ? DOWNLOAD_FLAGS : COPY_FLAGS).find(({ name, kind }) =>
      kind === "boolean" ? flags.has(name) : flags.text(name) !== undefined,
    );
    if (misplaced !== undefined) {
      const rule = directory === undefined ? "requires" : "cannot be combined with";
      throw usageError(`--${misplaced.name} ${rule} --to`, "kvctl backup");
    }
    if (directory === undefined) return (await import("../data/copy.ts")).copyDataDir(call);
    const keep = flags.integer("keep");
    if (directory === "") throw usageError("--to must name a directory", "kvctl backup");
    if (keep !== undefined && keep < 1) throw usageError("--keep must be at least 1", "kvctl backup");
    if (keep !== undefined && directory === "-")
      throw usageError("--keep cannot be combined with --to -", "kvctl backup");
    const { downloadBackup } = await import("../backup/download.ts");
    return downloadBackup(call, { directory, keep, isStale: flags.has("stale") });
  },
};

export const restore: Command = {
  name: "restore",
  usage: "FILE",
  summary:
    "create a data directory from a backup, an etcd snapshot, a directory's newest backup, or - (stdin)",
  example: "kvctl restore /var/backups/kv --data-dir /var/lib/kv",
  hasJson: true,
  flags: [
    { name: "data-dir", kind: "text", help: "the data directory to create; it must not contain data" },
    { name: "wal-dir", kind: "text", help: "the member's dedicated WAL directory, if any" },
    { name: "name", kind: "text", help: "this member's name in --initial-cluster" },
    {
      name: "initial-cluster",
      kind: "text",
      help: "all members, as NAME=PEERURL,... (default: a single member)",
    },
    {
      name: "initial-cluster-token",
      kind: "text",
      help: "gives the cluster other IDs than an earlier restore of this file",
    },
    {
      name: "bump-index",
      kind: "integer",
      help: "added to the store index (default: 1000000000; above level 0, from the clock)",
    },
    {
      name: "level",
      kind: "integer",
      help: "feature level; etcd 2.3 can open 0, and kvd 1.5 can open 3 (default: the backup's)",
    },
  ],
  style: "members",
  takesFiles: true,
  run: async (call) => {
    const { words, flags } = call;
    const [source] = words;
    const dataDir = flags.text("data-dir") ?? "";
    if (source === undefined || words.length > 1)
      throw usageError("provide one backup file", "kvctl restore");
    if (dataDir === "") throw usageError("--data-dir is required", "kvctl restore");
    const [name, initialCluster] = [flags.text("name"), flags.text("initial-cluster")];
    // Without this check, each machine of a cluster could be restored as a cluster of its own.
    if ((name === undefined) !== (initialCluster === undefined))
      throw usageError("--name and --initial-cluster must be given together", "kvctl restore");
    const options = {
      dataDir,
      walDir: flags.text("wal-dir") || undefined,
      name,
      initialCluster,
      initialClusterToken: flags.text("initial-cluster-token"),
      bumpIndex: flags.integer("bump-index"),
      level: flags.integer("level"),
    };
    const { restoreFrom } = await import("../backup/restore.ts");
    await restoreFrom(source, options, call);
  },
};
