// --root-password-file: the password of root is set when this member runs, while the cluster goes on.

import { setTimeout as pause } from "node:timers/promises";
import { setRootPassword, type EtcdServer } from "@kv/server";
import type { Logger } from "./logger.ts";
import { reasonOf } from "./reasons.ts";
import { HOW_TO_ASK } from "./users-advice.ts";

const RETRY_MS = 1_000;

/** Sets it as soon as there is a leader, and says so. Tries until it succeeds or the member stops; never rejects. */
export async function recoverRoot(server: EtcdServer, password: string, log: Logger): Promise<void> {
  const stop = new AbortController();
  const stopped = (): void => stop.abort();
  server.stopped.then(stopped, stopped);
  while (!stop.signal.aborted) {
    try {
      // One attempt after the other: the next must know how this one ended.
      const isAskedFor = await setRootPassword(server, password, { signal: stop.signal });
      log.notice("the password of root is that of --root-password-file: start without this flag from now on");
      // Images of etcd have a variable of the same name, and switch authentication on by it.
      if (!isAskedFor)
        log.warn(
          `authentication is off: nobody is asked for that password, and everybody may do everything. To change that while programs go on: ${HOW_TO_ASK}`,
        );
      return;
    } catch (error) {
      // While the member stops, each attempt fails at once: without a pause nothing else would run, the stop included.
      await pause(RETRY_MS, undefined, { signal: stop.signal, ref: false }).catch(() => undefined);
      if (!stop.signal.aborted)
        log.error(`the password of root was not set, trying again: ${reasonOf(error)}`);
    }
  }
}
