// Converts the data directory of an etcd 3 member under --replace-etcd3. The member then starts like any restarted one.

import type { Store } from "@kv/store";
import { scanLog, WalError, type LogScan } from "@kv/wal";
import { StagedSwitch } from "@kv/wal/internal";
import { mayHaveV3Data } from "../../backend/database-loader.ts";
import { StartError } from "../../errors/fatal-errors.ts";
import type { StartContext } from "../bootstrap.ts";
import { findReplacementMarker } from "../../datadir/markers.ts";
import { agreeOnTakeover } from "./agreement.ts";
import { CORRUPT_HINT, takeoverError } from "./decide.ts";

/** Covers every entry, so that a scan reads only the last segment. */
const END = { index: Number.MAX_SAFE_INTEGER, term: 0 };

/**
 * Changes nothing if the directory has no data of etcd 3. Returns the state of the new snapshot if it is in memory.
 *
 * @throws {StartError | WalError}
 */
export async function maybeTakeOver(context: StartContext): Promise<Store | null> {
  const { paths, fileSystem, logger } = context;
  let files: StagedSwitch | null = null;
  try {
    files = await StagedSwitch.open(paths, fileSystem);
    if (files === null) await checkNotEtcd3(context);
    if (files === null || (!files.isCommitted && (await removeStrayDatabase(context)))) return null;
    const store = files.isCommitted ? null : await agreeOnTakeover(files, context);
    logger.notice("took over etcd's data", { etcdFiles: (await files.finish()).join() });
    await removeStrayDatabase(context);
    return store;
  } catch (cause) {
    const isDiskError =
      cause instanceof WalError
        ? ["E_IO", "E_FAILED"].includes(cause.code)
        : cause instanceof Error && "syscall" in cause;
    if (!isDiskError) throw cause;
    const fields = { code: "takeover-io-error", hint: "free space or fix the disk, and start kvd again" };
    throw new StartError("E_DATA_DIR", "the takeover was interrupted", { cause, fields });
  } finally {
    await files?.close();
  }
}

/** An etcd that is started on kv's WAL creates an empty database before it exits. Returns whether there was one. */
async function removeStrayDatabase(context: StartContext): Promise<boolean> {
  const { paths, fileSystem, logger } = context;
  const status = await fileSystem.status(paths.v3Database);
  if (status === null || (status.sizeBytes > 0 && (await mayHaveV3Data(paths.v3Database, fileSystem))))
    return false;
  if ((await scanLastSegment(context)).format === undefined) return false;
  await fileSystem.remove(paths.v3Database);
  logger.warn("etcd was started on kv's data; removed its empty database", { code: "takeover-etcd-started" });
  return true;
}

/** Rejects a WAL of etcd 3 whose database is missing, because kv would skip its v3 entries. */
async function checkNotEtcd3(context: StartContext): Promise<void> {
  const { config, paths, fileSystem } = context;
  if ((await findReplacementMarker(config.dataDir, fileSystem)) !== null) return;
  if ((await scanLastSegment(context)).hasPadding)
    throw takeoverError(`${paths.v3Database} is missing`, `check --data-dir, or ${CORRUPT_HINT}`);
}

function scanLastSegment({ paths, fileSystem }: StartContext): Promise<LogScan> {
  return scanLog(paths.wal, { at: END, fileSystem, visitor: { isDone: () => false } });
}
