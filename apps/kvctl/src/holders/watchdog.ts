// The watchdog: a second kvctl process that starts the command of `lock` or `register`, and stops it when kvctl
// cannot.
//
//   kvctl ◄── IPC channel ──► watchdog ──► command and its process tree
//
// Both children call setsid(2), so signals to kvctl's process group do not reach them.
//
// If kvctl is killed, the channel closes. If kvctl is stopped or cut off from the cluster, it no longer extends
// the deadline. In both cases the watchdog sends SIGTERM, and then kills the command's process tree. Because the
// watchdog is the command's parent, the command never runs unsupervised.

import { ExitCode } from "../errors/exit-codes.ts";
import { KvctlError } from "../errors/kvctl-error.ts";
import { exitProcess } from "../io/terminal.ts";
import { prepareLaunch } from "../process/launcher.ts";
import { TreeRouter } from "../process/signal-router.ts";
import { SignalWitness } from "../process/signal-witness.ts";
import { FORWARDED_WHILE_RUNNING, forwardedSignals, monotonicMs } from "../process/signals.ts";
import type { Received } from "../process/signals.ts";
import type { Program } from "../process/trampoline.ts";

export interface JobOptions {
  readonly program: Program;
  readonly ignoresHangup: boolean;
  /** The time between SIGTERM and SIGKILL. */
  readonly graceMs: number;
  /** When to send SIGKILL, by {@link monotonicMs}. SIGTERM comes `graceMs` earlier. null means never. */
  readonly deadlineMs: number | null;
}

/** A message from kvctl to the watchdog. The first message is the {@link JobOptions}. */
export type Order =
  | { readonly type: "extend"; readonly deadlineMs: number }
  | { readonly type: "signal"; readonly signal: Received }
  | { readonly type: "stop" };

export interface Outcome {
  readonly status: ExitCode;
  /** Whether the job was still running at a `stop` order or at the time for SIGTERM. */
  readonly isStopped: boolean;
  /** The error message if the command could not start, or null. */
  readonly problem: string | null;
}

/** A message from the watchdog to kvctl. `exited` is about the command, and `done` about its whole process tree. */
export type Report =
  | { readonly type: "started"; readonly pid: number }
  | { readonly type: "exited" }
  | { readonly type: "done"; readonly outcome: Outcome };

/** Runs the watchdog process. */
export async function runWatchdog(): Promise<never> {
  process.title = "kv-watchdog"; // so that it survives a kill of all processes named kvctl or node
  // systemd signals every process of a service, and the watchdog must outlive the command.
  for (const signal of [...forwardedSignals(), ...FORWARDED_WHILE_RUNNING])
    process.on(signal, () => undefined);
  // Queued messages arrive in one event-loop iteration, so `supervise` must subscribe synchronously.
  const outcome = await new Promise<Outcome>((resolve) =>
    process.once("message", (options: JobOptions) => resolve(supervise(options))),
  );
  await report({ type: "done", outcome });
  exitProcess(ExitCode.Success);
}

async function supervise({ program, ignoresHangup, graceMs, deadlineMs }: JobOptions): Promise<Outcome> {
  const queued: Order[] = [];
  let obey = (order: Order): void => void queued.push(order);
  let killAtMs = deadlineMs ?? Infinity;
  process.once("disconnect", () => obey({ type: "stop" }));
  process.on("message", (order: Order) => {
    if (order.type === "extend") killAtMs = order.deadlineMs;
    obey(order);
  });
  const preparing = prepareLaunch();
  await using witness = new SignalWitness();
  const [launch] = await Promise.all([preparing, witness.ready]);
  const isLate = (): boolean => monotonicMs() >= killAtMs - graceMs;
  if (isLate() || !process.connected || queued.some(({ type }) => type === "stop"))
    return { status: ExitCode.Lost, isStopped: true, problem: null };

  let processes: TreeRouter;
  try {
    const child = await launch(program, { detached: true });
    witness.guard(-child.pid);
    void report({ type: "started", pid: child.pid });
    void child.status.then(() => report({ type: "exited" }));
    processes = new TreeRouter(child, ignoresHangup);
  } catch (error) {
    if (!(error instanceof KvctlError)) throw error;
    return { status: error.exitCode, isStopped: false, problem: error.message };
  }

  // A signal from before this time may have missed the command. It is forwarded, because a lost signal is worse than a
  // repeated one.
  const startedAtMs = monotonicMs();
  // The witness is the command's sibling, so a signal that has also reached it was sent to the whole service.
  const forward = async (signal: Received): Promise<void> => {
    const isToService = (await witness.hasReceived(signal.name, signal.atMs)) && signal.atMs > startedAtMs;
    processes.forward(isToService ? { ...signal, target: "service" } : signal);
  };
  let isStopped = false;
  let timer: NodeJS.Timeout | undefined;
  const stop = (): void => {
    if (isStopped) return;
    isStopped = true;
    // A service shuts down gracefully. Under a lost lock, all work must stop immediately.
    if (deadlineMs === null) processes.forward({ name: "SIGTERM", target: "process", count: 1 });
    else processes.terminate();
    setTimeout(() => processes.kill(), Math.max(1, Math.min(graceMs, killAtMs - monotonicMs())));
  };
  const armTimer = (): void => {
    clearTimeout(timer);
    timer = setTimeout(stop, Math.max(1, killAtMs - graceMs - monotonicMs()));
  };
  if (deadlineMs !== null) armTimer();
  obey = (order) => {
    if (order.type === "extend") armTimer();
    else if (order.type === "signal") void forward(order.signal);
    else stop();
  };
  for (const order of queued) obey(order);

  const status = await processes.done;
  // After a pause of the whole host, the exit can be noticed before the overdue timer fires.
  return { status, isStopped: isStopped || isLate(), problem: null };
}

/** Sends a report. That fails only if kvctl has exited, which the `disconnect` event handles. */
function report(message: Report): Promise<unknown> {
  return new Promise((resolve) => process.send?.(message, resolve));
}
