// kvctl's side of a command that runs under the watchdog, and the signals that kvctl receives meanwhile.

import { spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { ExitCode } from "../cli/exit-codes.ts";
import { isHangupIgnored } from "@kv/server/internal";
import { KvctlError } from "../errors.ts";
import type { Printer } from "../io/print.ts";
import { groupExit, signalGroup } from "./process-group.ts";
import { FORWARDED } from "./watchdog.ts";
import type { JobOptions, Order, Outcome, Report } from "./watchdog.ts";

/** A running command with all the processes in its group. */
export class Job {
  /** Resolves when the whole group has exited. Rejects if the command cannot start or the watchdog dies. */
  readonly done: Promise<Outcome>;
  readonly #exited = new AbortController();
  readonly #watchdog: ChildProcess;

  constructor(options: JobOptions, printer: Printer) {
    // The single executable has no script argument, and selects its program by argv[0].
    const isExecutable = process.getBuiltinModule("node:sea").isSea();
    const script = isExecutable ? [] : process.argv.slice(1, 2);
    this.#watchdog = spawn(process.execPath, [...script, "--watchdog"], {
      argv0: isExecutable ? "kvctl" : process.execPath,
      stdio: ["inherit", "inherit", "inherit", "ipc"],
      detached: true,
    });
    // The terminal cannot suspend the command, which would keep running while kvctl sends no heartbeats.
    const rejectSuspend = (): void => printer.hint("kvctl cannot be suspended while its command runs");
    process.on("SIGTSTP", rejectSuspend);
    this.done = this.#wait(options.argv[0]).finally(() => {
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

  /** Forwards a signal to the group. */
  signal(signal: NodeJS.Signals): void {
    // A shell's background processes ignore SIGINT, so Ctrl-C could not stop those that outlive the command.
    this.send({ type: "signal", signal: signal === "SIGINT" && this.exited.aborted ? "SIGTERM" : signal });
  }

  async #wait(program: string): Promise<Outcome> {
    const seen: { group?: number; outcome?: Outcome } = {};
    this.#watchdog.on("message", (report: Report) => {
      if (report.type === "started") seen.group = report.group;
      else if (report.type === "done") seen.outcome = report.outcome;
      else this.#exited.abort();
    });
    const [cause] = await once(this.#watchdog, "close").catch((error: unknown) => [error]);
    const { group, outcome } = seen;
    if (outcome?.problem === null) return outcome;
    if (outcome !== undefined) {
      const message = `Error:  cannot run ${JSON.stringify(program)}: ${outcome.problem}`;
      throw new KvctlError("E_COMMAND", message, { exitCode: outcome.status });
    }
    if (group === undefined) {
      const message = `Error:  cannot start the watchdog process: ${this.#watchdog.signalCode ?? String(cause)}`;
      throw new KvctlError("E_COMMAND", message, { exitCode: ExitCode.CannotExecute, cause });
    }
    signalGroup(group, "SIGKILL");
    await groupExit(group);
    const message = "Error:  the watchdog process exited, so the command was killed";
    throw new KvctlError("E_COMMAND", message, { exitCode: ExitCode.Lost });
  }
}

/** Passes the signals that kvctl forwards to `listener`, for the rest of the process's run. */
export function trapSignals(listener: (signal: NodeJS.Signals) => void): void {
  for (const signal of FORWARDED) {
    if (signal !== "SIGHUP" || !isHangupIgnored()) process.on(signal, listener);
  }
}

/** Returns whether a signal requests an exit. A running service may take SIGHUP to mean "reload" instead. */
export function isTermination(signal: NodeJS.Signals): boolean {
  return ["SIGTERM", "SIGINT", "SIGQUIT", "SIGHUP"].includes(signal);
}
