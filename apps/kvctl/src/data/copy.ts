// Copies a member's data directory, even while the member is running. Progress goes to stderr only on a terminal,
// but the warning about omitted v3 keys is always printed.

import { existsSync } from "node:fs";
import { redactTokenKey } from "@kv/server/internal/v3";
import { WalError, backUp, nodeFileSystem, pathsOf } from "@kv/wal";
import type { Call } from "../cli/command.ts";
import { KvctlError } from "../errors/kvctl-error.ts";
import { DataError } from "./data-error.ts";
import { findMember, missingWalReason } from "./locate.ts";
import { readMember } from "./read-member.ts";

/** Runs `kvctl backup --data-dir`. */
export async function copyDataDir({ flags, printer }: Call): Promise<void> {
  const dataDir = flags.text("data-dir") ?? "";
  const source = pathsOf(dataDir, { walDir: flags.text("wal-dir") ?? "" });
  const target = pathsOf(flags.text("backup-dir") ?? "", { walDir: flags.text("backup-wal-dir") ?? "" });
  try {
    const made = await backUp(
      { source, target },
      {
        fileSystem: nodeFileSystem,
        random: (bytes) => crypto.getRandomValues(bytes),
        redact: redactTokenKey,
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
}

/**
 * Reports whether a member that has a v3 database may have keys in it. Returns true if that cannot be
 * determined, and false if kvd has taken over the directory, because the database is then stale.
 */
async function mayHaveV3Keys(dataDir: string, walDir: string): Promise<boolean> {
  try {
    const place = await findMember(dataDir, walDir);
    const { log, v3 } = await readMember(place);
    return log.hasPadding && v3?.hasKeys !== false;
  } catch (error) {
    if (error instanceof DataError) return true;
    throw error;
  }
}
