// Runs the command of `exec` as a child in kvctl's process group, where it keeps the terminal and job control. The
// caller knows only kvctl's PID, so the two processes are signalled, suspended and killed together.

import type { ExitCode } from "../errors/exit-codes.ts";
import { watchGroupSignals } from "../process/group-signals.ts";
import type { Invocation } from "../process/invocation.ts";
import { prepareLaunch } from "../process/launcher.ts";
import { processStat } from "../process/proc-stat.ts";
import { sendSignal } from "../process/session.ts";
import {
  FORWARDED_WHILE_RUNNING,
  forwardedSignals,
  isFromTerminal,
  trapSignals,
} from "../process/signals.ts";

/** Resolves to the command's exit status. */
export async function runAsChild(command: Invocation, env: NodeJS.ProcessEnv): Promise<ExitCode> {
  const launch = await prepareLaunch();
  const otherSignals = [...FORWARDED_WHILE_RUNNING, "SIGTSTP"] as const;
  await using group = await watchGroupSignals([...forwardedSignals(), ...otherSignals]);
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
    const mayBeDuplicate = isStarted && (isFromTerminal(signal) || (await group.includes(signal)));
    const started = await child.catch(() => null); // a failure to start is thrown below
    // As in the kernel, SIGCONT cancels a pending SIGTSTP.
    if (started === null || (signal === "SIGTSTP" && !isSuspending)) return;
    // A command such as `timeout` leaves the group.
    const isInGroup = processStat(started.pid)?.group === processStat(process.pid)?.group;
    if (!mayBeDuplicate || !isInGroup) sendSignal(started.pid, signal);
    maybeSuspend(started.pid);
  };
  const onSignal = (signal: NodeJS.Signals): void => void forward(signal);
  trapSignals(onSignal);
  for (const signal of otherSignals) process.on(signal, onSignal);

  const child = launch(command, { env });
  const { pid, status } = await child;
  isStarted = true;
  group.guard(pid);
  process.on("SIGCHLD", () => {
    if (processStat(pid)?.isStopped === true) maybeSuspend(pid);
  });
  return await status;
}
