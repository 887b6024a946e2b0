// Implements --root-password-file, which resets the root password without stopping the cluster.

import { setTimeout as delay } from "node:timers/promises";
import type { EtcdServer } from "@kv/server";
import { setRootPassword } from "@kv/server/internal/member";
import type { Logger } from "../log/logger.ts";
import { reasonOf } from "../log/format-error.ts";

const RETRY_MS = 1_000;

/** Sets the password once there is a leader. Retries until it succeeds or the member stops; never rejects. */
export async function recoverRoot(server: EtcdServer, password: string, log: Logger): Promise<void> {
  const stop = new AbortController();
  const stopped = (): void => stop.abort();
  server.stopped.then(stopped, stopped);
  while (!stop.signal.aborted) {
    try {
      const isAuthEnabled = await setRootPassword(server, password, { signal: stop.signal });
      log.notice("set the root password; remove --root-password-file before the next start", {
        code: "root-password-set",
      });
      // Some etcd images enable auth through a variable of the same name, so operators may expect that here.
      if (!isAuthEnabled)
        log.warn("auth is disabled, so the root password has no effect", {
          code: "root-password-auth-disabled",
        });
      return;
    } catch (error) {
      // During shutdown every attempt fails immediately. Without a delay, the loop would starve the shutdown.
      await delay(RETRY_MS, undefined, { signal: stop.signal, ref: false }).catch(() => undefined);
      if (!stop.signal.aborted)
        log.error("failed to set the root password; retrying", {
          code: "root-password-failed",
          reason: reasonOf(error),
        });
    }
  }
}
