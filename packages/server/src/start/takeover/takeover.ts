// Converts the data directory of an etcd 3 member under --replace-etcd3. The member then starts like any restarted one.

import type { Store } from "@kv/store";
import { WalError } from "@kv/wal";
import { StagedSwitch } from "@kv/wal/internal";
import { StartError } from "../../errors/fatal-errors.ts";
import type { StartContext } from "../context.ts";
import { agreeOnTakeover } from "./agreement.ts";
import { takeoverError } from "../../datadir/classify.ts";

/** Does or finishes the takeover. Returns the state of the new snapshot if it is in memory. @throws {StartError | WalError} */
export function takeOver(context: StartContext): Promise<Store | null> {
  return withLockedFiles(context, async (files) => {
    const mounted = await files.findMountedFile();
    if (mounted !== null) {
      // kvd 1.3 has committed without this check.
      const hint = files.isCommitted ? "unmount it, and start kvd again" : "mount its directory instead";
      throw takeoverError(`${mounted} is a mount point and cannot be moved`, hint);
    }
    const store = files.isCommitted ? null : await agreeOnTakeover(files, context);
    context.logger.notice("took over etcd's data", { etcdFiles: (await files.finish()).join() });
    return store;
  });
}

/** Removes the empty database of an etcd that was started on kv's WAL. @throws {StartError | WalError} */
export async function removeStrayDatabase(context: StartContext): Promise<void> {
  const { paths, fileSystem, logger } = context;
  await withLockedFiles(context, () => fileSystem.remove(paths.v3Database));
  logger.warn("etcd was started on kv's data; removed its empty database", { code: "takeover-etcd-started" });
}

async function withLockedFiles<T>(
  { paths, fileSystem }: StartContext,
  use: (files: StagedSwitch) => Promise<T>,
): Promise<T> {
  let files: StagedSwitch | null = null;
  try {
    files = await StagedSwitch.open(paths, fileSystem);
    return await use(files);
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
