// Signals, as etcd treats them: a clean stop ends with the same signal, so that a parent sees what
// happened; SIGQUIT shows what the process is doing.

import process from "node:process";
import type { LogOutput } from "./log-output.ts";
import type { Logger } from "./logger.ts";

const GO_NAMES = { SIGTERM: "terminated", SIGINT: "interrupt" } as const;
const STOP_SIGNALS = ["SIGTERM", "SIGINT"] as const;
const QUIT_STATUS = 2;

/** PID 1 is not killed by its own signals: it exits. */
const INIT_PID = 1;

/**
 * The kernel keeps signals from process 1 that it does not ask for: without this a container that still starts, which
 * takes as long as others let it wait, can only be killed.
 */
export function endWhileStarting(): void {
  if (process.pid !== INIT_PID) return;
  for (const signal of STOP_SIGNALS) process.on(signal, () => endBy(signal));
}

/**
 * From here on SIGTERM and SIGINT stop the process cleanly. Before, they simply kill it, and so does a second
 * one while it stops: nothing that was acknowledged is lost by that.
 *
 * @param stop resolves when everything is closed; it does not reject.
 */
export function stopOnSignals(stop: () => Promise<void>, logger: Logger): void {
  let isStopping = false;
  for (const signal of STOP_SIGNALS) {
    process.removeAllListeners(signal);
    process.on(signal, () => {
      if (isStopping) {
        endBy(signal);
        return;
      }
      isStopping = true;
      logger.child({ pkg: "osutil" }).notice(`received ${GO_NAMES[signal]} signal, shutting down...`);
      void stop().then(() => endBy(signal)); // stop handles its own failures
    });
  }
}

/** SIGUSR1 and SIGUSR2 have no effect. Without this Node would open its debugger, or die. */
export function ignoreUserSignals(): void {
  process.on("SIGUSR1", () => undefined);
  process.on("SIGUSR2", () => undefined);
}

/** SIGHUP has no effect from here on. */
export function ignoreHangup(): void {
  process.on("SIGHUP", () => undefined);
}

/** SIGQUIT prints `state` into the log and ends the process. */
export function showStateOnQuit(
  state: () => Readonly<Record<string, unknown>>,
  output: Pick<LogOutput, "write" | "flush">,
): void {
  process.on("SIGQUIT", () => {
    output.write(`${JSON.stringify(state(), null, 2)}\n`);
    output.flush();
    process.exit(QUIT_STATUS);
  });
}

function endBy(signal: "SIGTERM" | "SIGINT"): void {
  if (process.pid === INIT_PID) process.exit(0);
  process.removeAllListeners(signal);
  process.kill(process.pid, signal);
}
