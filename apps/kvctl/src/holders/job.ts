// kvctl's side of a command that runs under the watchdog.

import type { ChildProcess, StdioOptions } from "node:child_process";
import { once } from "node:events";
import { ExitCode } from "../errors/exit-codes.ts";
import { KvctlError } from "../errors/kvctl-error.ts";
import type { Printer } from "../io/print.ts";
import { inheritance } from "../process/inheritance.ts";
import { warnIfInit } from "../process/invocation.ts";
import { startHelper } from "../process/launcher.ts";
import { killTree } from "../process/process-tree.ts";
import { SignalWitness } from "../process/signal-witness.ts";
import { FORWARDED_WHILE_RUNNING } from "../process/signals.ts";
import type { Program } from "../process/trampoline.ts";
import type { JobOptions, Order, Outcome, Report } from "./watchdog.ts";

const STDERR = 2;

/** A running command with its process tree. */
export class Job {
  /** Resolves when the whole tree has exited. Rejects if the command cannot start or the watchdog dies. */
  readonly done: Promise<Outcome>;
  readonly #exited = new AbortController();
  readonly #watchdog: ChildProcess;
  readonly #witness: SignalWitness;

  constructor(program: Program, limits: Pick<JobOptions, "graceMs" | "deadlineMs">, printer: Printer) {
    warnIfInit(printer);
    // The single executable has no script argument, and selects its program by argv[0].
    const isExecutable = process.getBuiltinModule("node:sea").isSea();
    const script = isExecutable ? [] : process.argv.slice(1, 2);
    // The channel takes the first free number. Node.js would leak a descriptor after a long gap to the command.
    const stdio: StdioOptions = [...program.stdio, "ignore"];
    stdio[stdio.indexOf("ignore", STDERR + 1)] = "ipc";
    this.#watchdog = startHelper([process.execPath, ...script, "--watchdog"], {
      argv0: isExecutable ? "kvctl" : process.execPath,
      stdio,
      detached: true,
    });
    this.#witness = new SignalWitness();
    // The terminal cannot suspend the command, which would keep running while kvctl sends no heartbeats.
    const rejectSuspend = (): void => printer.hint("kvctl cannot be suspended while its command runs");
    process.on("SIGTSTP", rejectSuspend);
    const forward = (signal: NodeJS.Signals): void => this.signal(signal);
    for (const signal of FORWARDED_WHILE_RUNNING) process.on(signal, forward);
    this.done = this.#wait().finally(() => {
      for (const signal of FORWARDED_WHILE_RUNNING) process.off(signal, forward);
      process.off("SIGTSTP", rejectSuspend);
      this.#exited.abort();
    });
    // The watchdog already has each descriptor under the command's number.
    const own = { ...program, stdio: program.stdio.map((source, fd) => (source === "ignore" ? source : fd)) };
    this.send({ program: own, ignoresHangup: inheritance().ignoresHangup, ...limits });
  }

  /** Aborts when the command itself has exited. Its children may still be running. */
  get exited(): AbortSignal {
    return this.#exited.signal;
  }

  /** Sends an order. That fails only if the watchdog has exited, which `done` reports. */
  send(message: Order | JobOptions): void {
    if (this.#watchdog.connected) this.#watchdog.send(message, () => undefined);
  }

  /** Forwards a signal that kvctl has just received, once `after` has settled. */
  signal(name: NodeJS.Signals, after?: Promise<unknown>): void {
    void Promise.all([this.#witness.classify(name), Promise.allSettled([after])]).then(([signal]) => {
      if (signal !== null) this.send({ type: "signal", signal });
    });
  }

  async #wait(): Promise<Outcome> {
    await using _ = this.#witness;
    const seen: { pid?: number; outcome?: Outcome } = {};
    this.#watchdog.on("message", (report: Report) => {
      if (report.type === "started") seen.pid = report.pid;
      else if (report.type === "done") seen.outcome = report.outcome;
      else this.#exited.abort();
    });
    const [cause] = await once(this.#watchdog, "close").catch((error: unknown) => [error]);
    const { pid, outcome } = seen;
    if (outcome?.problem === null) return outcome;
    if (outcome !== undefined)
      throw new KvctlError("E_COMMAND", outcome.problem, { exitCode: outcome.status });
    if (pid === undefined) {
      const message = `Error:  cannot start the watchdog process: ${this.#watchdog.signalCode ?? String(cause)}`;
      throw new KvctlError("E_COMMAND", message, { exitCode: ExitCode.CannotExecute, cause });
    }
    await killTree(pid);
    const message = "Error:  the watchdog process exited, so the command was killed";
    throw new KvctlError("E_COMMAND", message, { exitCode: ExitCode.Lost });
  }
}
