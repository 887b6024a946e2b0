// Decides where a signal goes: where it would have gone without kvctl.
//
//   Sent to                        As by               kvctl sends it to
//   kvctl alone                    kill PID            the command alone, so that a server's workers can finish
//   kvctl's process group          timeout, Ctrl-C     the command's group, unless that is kvctl's own
//   every process of a service     systemd             no process, because each already has it
//
// A shell dies of SIGTERM without stopping its children, which would keep a lock. After a request to exit, each
// process that has not had that request therefore gets SIGTERM once its parent is gone.

import { programStatus } from "../errors/exit-codes.ts";
import type { ExitCode } from "../errors/exit-codes.ts";
import type { Child } from "./launcher.ts";
import { hasSignal, processStat } from "./proc-stat.ts";
import { sendSignal, signalTree, treeExit, treeMembers, treeRoots } from "./process-tree.ts";
import { isTermination } from "./signals.ts";
import type { Received } from "./signals.ts";

export type Signal = Omit<Received, "atMs">;

/** Passes a signal to a running command. */
export function deliver(
  { name, target, count }: Signal,
  pid: number,
  { sharesGroup }: { readonly sharesGroup: boolean },
): void {
  if (target === "process") for (let sent = 0; sent < count; sent++) sendSignal(pid, name);
  else if (target === "group" && !sharesGroup && !sendSignal(-pid, name)) sendSignal(pid, name);
}

/** Routes signals to a command that leads its own process tree. */
export class TreeRouter {
  /** Resolves to the command's status when the whole tree has exited. */
  readonly done: Promise<ExitCode>;
  readonly #leader: number;
  readonly #ignoresHangup: boolean;
  readonly #forwarded = new Set<NodeJS.Signals>();
  /** The processes that have received a request to exit. Many programs skip their cleanup after a second one. */
  readonly #terminated = new Set<number>();
  #hasCommandExited = false;
  #isExiting = false;
  #isKilled = false;

  constructor(command: Child, ignoresHangup: boolean) {
    this.#ignoresHangup = ignoresHangup;
    this.#leader = command.pid;
    this.done = this.#wait(command);
  }

  /** Signals the command, or after its exit, the processes that it has left. */
  forward(signal: Signal): void {
    const { name, target } = signal;
    // Under nohup, also protect a command that resets its signals, as Node.js does. A server can still reload.
    const isReload = target === "process" && hasSignal(processStat(this.#leader)?.caughtSignals ?? 0, name);
    if (name === "SIGHUP" && this.#ignoresHangup && !isReload) return;
    this.#forwarded.add(name);
    const isExit = isTermination(name) && name !== "SIGHUP";
    this.#isExiting ||= isExit;
    if (isExit && this.#hasCommandExited) this.#terminated.clear();
    if (isExit && target !== "process") this.#noteRecipients(signal);

    if (!this.#hasCommandExited || target !== "process")
      deliver(signal, this.#leader, { sharesGroup: false });
    else if (!isExit) for (const root of treeRoots(this.#leader)) sendSignal(root, name);
    // Send SIGTERM, because a shell's background processes ignore SIGINT and SIGQUIT.
    if (isExit && this.#hasCommandExited) this.#terminateOrphans();
  }

  /** Sends SIGTERM to every process. */
  terminate(): void {
    signalTree(this.#leader, "SIGTERM");
  }

  /** Sends SIGKILL to every process, including any that appears later. */
  kill(): void {
    this.#isKilled = true;
    signalTree(this.#leader, "SIGKILL");
  }

  async #wait(command: Child): Promise<ExitCode> {
    const status = await command.status;
    this.#hasCommandExited = true;
    this.#isExiting ||= [...this.#forwarded].some((signal) => programStatus(signal) === status);
    await treeExit(this.#leader, () => {
      if (this.#isKilled) this.kill();
      else if (this.#isExiting) this.#terminateOrphans();
    });
    return status;
  }

  #noteRecipients({ name, target }: Signal): void {
    const members = treeMembers(this.#leader);
    if (members.length === 0 && name === "SIGTERM") this.#terminated.add(-this.#leader); // no /proc
    for (const { pid, group, ignoredSignals } of members)
      if ((target === "service" || group === this.#leader) && !hasSignal(ignoredSignals, name))
        this.#terminated.add(pid);
  }

  #terminateOrphans(): void {
    for (const root of treeRoots(this.#leader)) {
      if (!this.#terminated.has(root)) sendSignal(root, "SIGTERM");
      this.#terminated.add(root);
    }
  }
}
