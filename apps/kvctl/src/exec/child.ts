// Runs the command of `exec` as a child in kvctl's process group, where it keeps the terminal and job control. The
// caller knows only kvctl's PID, so the two processes are signalled, suspended and killed together.

import type { ExitCode } from "../errors/exit-codes.ts";
import { prepareLaunch, programOf } from "../process/launcher.ts";
import { processStat } from "../process/proc-stat.ts";
import { deliver } from "../process/signal-router.ts";
import { SignalWitness } from "../process/signal-witness.ts";
import { FORWARDED_WHILE_RUNNING, trapSignals } from "../process/signals.ts";
import type { Argv } from "../process/trampoline.ts";

/** Resolves to the command's exit status. */
export async function runAsChild(command: Argv, variables: NodeJS.ProcessEnv): Promise<ExitCode> {
  const otherSignals = [...FORWARDED_WHILE_RUNNING, "SIGTSTP"] as const;
  await using witness = new SignalWitness();
  const [launch] = await Promise.all([prepareLaunch(), witness.ready]);
  let isStarted = false;
  let isSuspending = false;

  // The command may ignore SIGTSTP, or restore the terminal first, so kvctl stops only after the command has.
  const maybeSuspend = (pid: number): void => {
    if (!isSuspending || processStat(pid)?.isStopped === false) return;
    isSuspending = false;
    process.off("SIGTSTP", onSignal).kill(process.pid, "SIGTSTP");
    process.on("SIGTSTP", onSignal);
  };
  const forward = async (signal: NodeJS.Signals): Promise<void> => {
    if (signal === "SIGTSTP" || signal === "SIGCONT") isSuspending = signal === "SIGTSTP";
    const wasStarted = isStarted;
    const received = await witness.classify(signal);
    const started = await child.catch(() => null); // a failure to start is thrown below
    // As in the kernel, SIGCONT cancels a pending SIGTSTP.
    if (received === null || started === null || (signal === "SIGTSTP" && !isSuspending)) return;
    // A command such as `timeout` leaves the group.
    const sharesGroup = wasStarted && processStat(started.pid)?.group === processStat(process.pid)?.group;
    deliver(received, started.pid, { sharesGroup });
    maybeSuspend(started.pid);
  };
  const onSignal = (signal: NodeJS.Signals): void => void forward(signal);
  trapSignals(onSignal);
  for (const signal of otherSignals) process.on(signal, onSignal);

  const child = launch(programOf(command, { variables }));
  const { pid, status } = await child;
  isStarted = true;
  witness.guard(pid);
  process.on("SIGCHLD", () => {
    if (processStat(pid)?.isStopped === true) maybeSuspend(pid);
  });
  return await status;
}
