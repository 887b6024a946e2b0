// Routes signals within the session of a command that the watchdog runs.
//
// A forwarded signal reaches only the command, so that a server can let its workers finish. A shell, however, dies
// of SIGTERM without stopping its children. After a request to exit, each process therefore gets SIGTERM once its
// parent is gone.

import { programStatus } from "../errors/exit-codes.ts";
import type { ExitCode } from "../errors/exit-codes.ts";
import type { Child } from "../process/launcher.ts";
import { sendSignal, sessionExit, sessionRoots, signalSession } from "../process/session.ts";
import { isTermination } from "../process/signals.ts";

/** A command that leads its own session, with all its descendants there. */
export class CommandSession {
  /** Resolves to the command's status when the whole session has exited. */
  readonly done: Promise<ExitCode>;
  readonly #id: number;
  readonly #ignoredSignals: readonly NodeJS.Signals[];
  readonly #forwarded = new Set<NodeJS.Signals>();
  /** The orphans that have received SIGTERM. Many programs skip their cleanup after a second one. */
  readonly #terminated = new Set<number>();
  #hasCommandExited = false;
  #isExiting = false;
  #isKilled = false;

  constructor(command: Child, ignoredSignals: readonly NodeJS.Signals[]) {
    this.#ignoredSignals = ignoredSignals;
    this.#id = command.pid;
    this.done = this.#wait(command);
  }

  /** Signals the command, or after its exit, the processes that it has left. */
  forward(signal: NodeJS.Signals, { isFromTerminal }: { readonly isFromTerminal: boolean }): void {
    this.#forwarded.add(signal);
    const isExit = isTermination(signal) && signal !== "SIGHUP" && !this.#ignoredSignals.includes(signal);
    this.#isExiting ||= isExit;
    if (!this.#hasCommandExited) sendSignal(isFromTerminal ? -this.#id : this.#id, signal);
    else if (isExit) {
      // Send SIGTERM, because a shell's background processes ignore SIGINT and SIGQUIT.
      this.#terminated.clear();
      this.#terminateOrphans();
    } else for (const root of sessionRoots(this.#id)) sendSignal(root, signal);
  }

  /** Sends SIGTERM to every process. */
  terminate(): void {
    signalSession(this.#id, "SIGTERM");
  }

  /** Sends SIGKILL to every process, including any that appears later. */
  kill(): void {
    this.#isKilled = true;
    signalSession(this.#id, "SIGKILL");
  }

  async #wait(command: Child): Promise<ExitCode> {
    const status = await command.status;
    this.#hasCommandExited = true;
    this.#isExiting ||= [...this.#forwarded].some((signal) => programStatus(signal) === status);
    await sessionExit(this.#id, () => {
      if (this.#isKilled) this.kill();
      else if (this.#isExiting) this.#terminateOrphans();
    });
    return status;
  }

  #terminateOrphans(): void {
    for (const root of sessionRoots(this.#id)) {
      if (!this.#terminated.has(root)) sendSignal(root, "SIGTERM");
      this.#terminated.add(root);
    }
  }
}
