// Distinguishes a signal to kvctl from one to its whole process group or systemd service. A signal does not reveal its
// target, so an idle shell in the same group reports the signals that it receives.
//
// The shell is also the watchdog of `exec`: if kvctl dies, the shell's input closes, and it kills the command. The
// watchdog of `lock` would take the command out of the terminal's session.

import { spawn } from "node:child_process";
import { constants } from "node:os";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";

/** systemd signals a service's processes one by one, starting with kvctl. */
const DELIVERY_MS = 50;
/** An older report belongs to another signal. */
const REPORT_MAX_AGE_MS = 1_000;

export interface GroupSignals extends AsyncDisposable {
  /**
   * Resolves to whether the group has also received the signal that kvctl just has. Without a running shell it
   * resolves to false, because a duplicate signal is safer than a lost one.
   */
  readonly includes: (signal: NodeJS.Signals) => Promise<boolean>;
  /** Makes the shell kill a process if kvctl dies before the disposal. */
  readonly guard: (pid: number) => void;
}

/** Starts the shell. Disposal reaps it, so that no zombie remains in a container without an init. */
export async function watchGroupSignals(signals: readonly NodeJS.Signals[]): Promise<GroupSignals> {
  const traps = signals.map((signal) => `trap 'echo ${signal}; trapped=1' ${constants.signals[signal]}`);
  // A trap can make `read` fail, as the end of the input does. The word keeps a partial line from naming a PID.
  const loop = `
    obey() { if [ "$word" = guard ]; then pid=$number; fi; echo; }
    trap '' PIPE
    while trapped=; read -r word number && obey || [ "$trapped" ]; do :; done
    [ "$pid" ] && kill -KILL "$pid"`;
  const shell = spawn("/bin/sh", ["-c", [...traps, loop].join("\n")], {
    env: {},
    stdio: ["pipe", "pipe", "ignore"],
  });
  const closed = new Promise((resolve) => shell.once("close", resolve));
  const reportedAt = new Map<string, number>();
  const waiting: (() => void)[] = [];
  let isRunning = true;
  const onExit = (): void => {
    isRunning = false;
    for (const resolve of waiting.splice(0)) resolve();
  };
  shell.on("error", onExit).on("close", onExit).stdin.on("error", onExit);
  createInterface(shell.stdout).on("line", (line) => {
    if (line === "") waiting.shift()?.();
    else reportedAt.set(line, performance.now());
  });
  // The shell runs its pending traps before it echoes a line.
  const flush = async (line = ""): Promise<void> => {
    if (!isRunning) return;
    shell.stdin.write(`${line}\n`);
    await new Promise<void>((resolve) => void waiting.push(resolve));
  };
  await flush();

  const includes = async (signal: NodeJS.Signals): Promise<boolean> => {
    const earliest = performance.now() - REPORT_MAX_AGE_MS;
    await delay(DELIVERY_MS);
    await flush();
    const isReported = (reportedAt.get(signal) ?? -Infinity) >= earliest;
    reportedAt.delete(signal);
    return isReported;
  };
  return {
    includes,
    guard: (pid) => void flush(`guard ${pid}`),
    [Symbol.asyncDispose]: async () => {
      shell.kill("SIGKILL");
      await closed;
    },
  };
}
