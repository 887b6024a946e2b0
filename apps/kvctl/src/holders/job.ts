// kvctl's side of a command that runs under the watchdog.

import { spawn } from "node:child_process";
import type { ChildProcess, StdioOptions } from "node:child_process";
import { once } from "node:events";
import { ExitCode } from "../errors/exit-codes.ts";
import { KvctlError } from "../errors/kvctl-error.ts";
import type { Printer } from "../io/print.ts";
import { stdioOf, warnIfInit } from "../process/invocation.ts";
import { killSession } from "../process/session.ts";
import { FORWARDED_WHILE_RUNNING, isFromTerminal } from "../process/signals.ts";
import type { JobOptions, Order, Outcome, Report } from "./watchdog.ts";

/** A running command with all the processes in its session. */
export class Job {
  /** Resolves when the whole session has exited. Rejects if the command cannot start or the watchdog dies. */
  readonly done: Promise<Outcome>;
  readonly #exited = new AbortController();
  readonly #watchdog: ChildProcess;
  readonly #ignoredSignals: readonly NodeJS.Signals[];

  constructor(options: JobOptions, printer: Printer) {
    warnIfInit(printer);
    this.#ignoredSignals = options.command.ignoredSignals;
    // The single executable has no script argument, and selects its program by argv[0].
    const isExecutable = process.getBuiltinModule("node:sea").isSea();
    const script = isExecutable ? [] : process.argv.slice(1, 2);
    // The channel takes the first free number. Node.js would leak a descriptor after a long gap to the command.
    const stdio: StdioOptions = [...stdioOf(options.command), "ignore"];
    stdio[stdio.indexOf("ignore")] = "ipc";
    this.#watchdog = spawn(process.execPath, [...script, "--watchdog"], {
      argv0: isExecutable ? "kvctl" : process.execPath,
      stdio,
      detached: true,
    });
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
    this.send(options);
  }

  /** Aborts when the command itself has exited. Its children may still be running. */
  get exited(): AbortSignal {
    return this.#exited.signal;
  }

  /** Sends an order. That fails only if the watchdog has exited, which `done` reports. */
  send(message: Order | JobOptions): void {
    if (this.#watchdog.connected) this.#watchdog.send(message, () => undefined);
  }

  /** Forwards a signal to the command. */
  signal(signal: NodeJS.Signals): void {
    // Under nohup, also protect a command that resets its signals, as Node.js does.
    if (signal === "SIGHUP" && this.#ignoredSignals.includes(signal)) return;
    this.send({ type: "signal", signal, isFromTerminal: isFromTerminal(signal) });
  }

  async #wait(): Promise<Outcome> {
    const seen: { session?: number; outcome?: Outcome } = {};
    this.#watchdog.on("message", (report: Report) => {
      if (report.type === "started") seen.session = report.session;
      else if (report.type === "done") seen.outcome = report.outcome;
      else this.#exited.abort();
    });
    const [cause] = await once(this.#watchdog, "close").catch((error: unknown) => [error]);
    const { session, outcome } = seen;
    if (outcome?.problem === null) return outcome;
    if (outcome !== undefined)
      throw new KvctlError("E_COMMAND", outcome.problem, { exitCode: outcome.status });
    if (session === undefined) {
      const message = `Error:  cannot start the watchdog process: ${this.#watchdog.signalCode ?? String(cause)}`;
      throw new KvctlError("E_COMMAND", message, { exitCode: ExitCode.CannotExecute, cause });
    }
    await killSession(session);
    const message = "Error:  the watchdog process exited, so the command was killed";
    throw new KvctlError("E_COMMAND", message, { exitCode: ExitCode.Lost });
  }
}
