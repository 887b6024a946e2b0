// Removes the directory of a lock that no client holds or waits for.
//
// The deletion is not recursive, so the server rejects it if a waiter has joined. A waiter that joins afterwards creates
// the directory again. Its key is named after the store index, so fencing tokens keep increasing. Clients that do not
// remove directories therefore need no change.

import type { Client } from "../client.ts";
import { EtcdError, EtcdErrorCode, isCode } from "../errors.ts";
import { warnOnce } from "../ignored-options.ts";
import { Reaper } from "../ownership/reaper.ts";
import { isRetryable } from "../retry.ts";
import type { RequestOptions } from "../transport/api-request.ts";
import { inDirectory } from "./directory-access.ts";
import { LockLine } from "./lock-line.ts";

/** Removes `directory` in the background if it is empty. After a long outage it stays, as it does after a crash. */
export function removeIfEmpty(client: Client, directory: string): void {
  const { DirectoryNotEmpty, KeyNotFound, NotDirectory, RootReadOnly } = EtcdErrorCode;
  Reaper.of(client).start((limits) =>
    removeOnce(client, directory, limits).catch((error: unknown) => {
      if (isRetryable(error) || !(error instanceof EtcdError)) throw error;
      const { message } = error;
      if (!isCode(error, DirectoryNotEmpty, KeyNotFound, NotDirectory, RootReadOnly))
        warnOnce(`kv cannot remove the directories of released locks: ${message}`);
    }),
  );
}

async function removeOnce(client: Client, directory: string, limits: RequestOptions): Promise<void> {
  // The deletion would also remove a file, which a caller may have passed by mistake.
  if (!(await new LockLine(client, directory).isEmptyDirectory(limits))) return;
  await inDirectory(directory, (path) => client.keys.delete(path, { dir: true, ...limits }));
}
