// Handles signals as etcd does. After a graceful shutdown the process re-raises the signal, so that its
// parent sees the cause. SIGQUIT dumps the process state.

import process from "node:process";
import type { StderrWriter } from "../log/stderr-writer.ts";
import type { Logger } from "../log/logger.ts";
import { isHangupIgnored } from "@kv/server/internal";

const GO_NAMES = { SIGTERM: "terminated", SIGINT: "interrupt" } as const;
const STOP_SIGNALS = ["SIGTERM", "SIGINT"] as const;
const QUIT_STATUS = 2;

/** PID 1 cannot be killed by a signal that it raises, so it exits instead. */
const INIT_PID = 1;

/**
 * Lets SIGTERM and SIGINT stop PID 1 during startup. The kernel drops signals for which PID 1 has no handler,
 * so a container that waits for its peers could otherwise be stopped only with SIGKILL.
 */
export function exitOnSignalsDuringStartup(): void {
  if (process.pid !== INIT_PID) return;
  for (const signal of STOP_SIGNALS) process.on(signal, () => reraise(signal));
}

/**
 * Makes SIGTERM and SIGINT shut down gracefully. Before this call, or during the shutdown, they kill the
 * process, which loses no acknowledged write.
 *
 * @param stop Closes the server. Must not reject.
 */
export function stopOnSignals(stop: () => Promise<void>, logger: Logger): void {
  let isStopping = false;
  for (const signal of STOP_SIGNALS) {
    process.removeAllListeners(signal);
    process.on(signal, () => {
      if (isStopping) {
        reraise(signal);
        return;
      }
      isStopping = true;
      logger.child({ pkg: "osutil" }).notice(`received ${GO_NAMES[signal]} signal, shutting down...`);
      void stop().then(() => reraise(signal)); // stop handles its own errors
    });
  }
}

/**
 * Ignores SIGUSR1 and SIGUSR2, and SIGHUP under nohup. By default Node.js starts its debugger on the first and
 * exits on the others.
 */
export function ignoreSignals(): void {
  process.on("SIGUSR1", () => undefined);
  process.on("SIGUSR2", () => undefined);
  if (isHangupIgnored()) process.on("SIGHUP", () => undefined);
}

/** Makes SIGQUIT write `state` to the log output and exit. */
export function dumpStateOnQuit(
  state: () => Readonly<Record<string, unknown>>,
  output: Pick<StderrWriter, "write" | "flush">,
): void {
  process.on("SIGQUIT", () => {
    output.write(`${JSON.stringify(state(), null, 2)}\n`);
    output.flush();
    process.exit(QUIT_STATUS);
  });
}

function reraise(signal: "SIGTERM" | "SIGINT"): void {
  if (process.pid === INIT_PID) process.exit(0);
  process.removeAllListeners(signal);
  process.kill(process.pid, signal);
}
