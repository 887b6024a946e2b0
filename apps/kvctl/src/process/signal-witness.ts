// Distinguishes a signal to one process from a signal to many. A signal does not reveal its target, so an idle shell
// in the same process group reports the signals that it receives.
//
// The shell also guards the command: if its parent dies, the shell's input closes, and it kills the command.

import { constants } from "node:os";
import { setTimeout as delay, setImmediate } from "node:timers/promises";
import { startHelper } from "./launcher.ts";
import { FORWARDED_WHILE_RUNNING, forwardedSignals, isFromTerminal, monotonicMs } from "./signals.ts";
import type { Received } from "./signals.ts";
import { SHELL_PROGRAM } from "./trampoline.ts";

/** timeout(1) signals kvctl before its group, and systemd signals a service's processes one by one. */
export const DELIVERY_MS = 50;
/** An older report belongs to another signal. */
const REPORT_MAX_AGE_MS = 1_000;
/** A shell that has been stopped must not hold back signals. */
const RESPONSE_MAX_MS = 1_000;

/** Disposal reaps the shell, so that no zombie remains in a container without an init. */
export class SignalWitness implements AsyncDisposable {
  /** Resolves when the shell has set its traps. */
  readonly ready: Promise<void>;
  readonly #shell: ReturnType<typeof startHelper>;
  readonly #closed: Promise<unknown>;
  readonly #reportedAtMs = new Map<string, number>();
  /** How often kvctl has received each signal that is being classified. */
  readonly #counts = new Map<NodeJS.Signals, number>();
  readonly #waiting: (() => void)[] = [];
  #isRunning = true;

  constructor() {
    const signals = [...forwardedSignals(), ...FORWARDED_WHILE_RUNNING, "SIGTSTP"] as const;
    const traps = signals.map((signal) => `trap 'echo ${signal}; trapped=1' ${constants.signals[signal]}`);
    // A trap can make `read` fail, as the end of the input does. The word keeps a partial line from naming a PID.
    const loop = `
      obey() { if [ "$word" = guard ]; then pid=$number; fi; echo; }
      trap '' PIPE
      while trapped=; read -r word number && obey || [ "$trapped" ]; do :; done
      [ "$pid" ] && kill -KILL "$pid"`;
    const script = [...traps, loop].join("\n");
    const shell = startHelper([SHELL_PROGRAM, "-c", script], { env: {}, stdio: ["pipe", "pipe", "ignore"] });
    const onExit = (): void => {
      this.#isRunning = false;
      for (const resolve of this.#waiting.splice(0)) resolve();
    };
    this.#shell = shell.on("error", onExit).on("close", onExit);
    this.#closed = new Promise((resolve) => shell.once("close", resolve));
    shell.stdin?.on("error", onExit);
    const { createInterface } = process.getBuiltinModule("node:readline");
    if (shell.stdout)
      createInterface(shell.stdout).on("line", (line) => {
        if (line === "") this.#waiting.shift()?.();
        else this.#reportedAtMs.set(line, monotonicMs());
      });
    this.ready = this.#flush();
  }

  /** Describes a signal that kvctl has just received. Resolves to null if an earlier call's result includes it. */
  async classify(name: NodeJS.Signals): Promise<Received | null> {
    const earlier = this.#counts.get(name) ?? 0;
    this.#counts.set(name, earlier + 1);
    if (earlier > 0) return null;
    const atMs = monotonicMs();
    await delay(DELIVERY_MS);
    const isReported = await this.hasReceived(name, atMs);
    const isToGroup = isReported || (!this.#isRunning && isFromTerminal(name));
    const count = isToGroup ? 1 : (this.#counts.get(name) ?? 1);
    this.#counts.delete(name);
    return { name, target: isToGroup ? "group" : "process", count, atMs };
  }

  /** Resolves to whether the shell has also received a signal that arrived at `atMs`. Each report counts once. */
  async hasReceived(name: NodeJS.Signals, atMs: number): Promise<boolean> {
    await Promise.race([this.#flush(), delay(RESPONSE_MAX_MS)]);
    await setImmediate(); // the event loop handles signals after the shell's output
    const reportedAtMs = this.#reportedAtMs.get(name) ?? -Infinity;
    this.#reportedAtMs.delete(name);
    return reportedAtMs >= atMs - REPORT_MAX_AGE_MS;
  }

  /** Makes the shell kill a process, or a group if `pid` is negative, if this process dies before the disposal. */
  guard(pid: number): void {
    void this.#flush(`guard ${pid}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#shell.kill("SIGKILL");
    await this.#closed;
  }

  /** The shell runs its pending traps before it echoes a line. */
  async #flush(line = ""): Promise<void> {
    if (!this.#isRunning) return;
    this.#shell.stdin?.write(`${line}\n`);
    await new Promise<void>((resolve) => void this.#waiting.push(resolve));
  }
}
