// The watchdog: a second kvctl process that starts the command of `lock` or `register`, and stops it when kvctl
// cannot.
//
//   kvctl ◄── IPC channel ──► watchdog (own session) ──► command (own session and process group)
//
// If kvctl is killed, the channel closes. If kvctl is stopped or cut off from the cluster, it no longer extends
// the deadline. In both cases the watchdog sends SIGTERM to the group, and then SIGKILL. Because the watchdog is
// the command's parent, the command never runs unsupervised.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { ExitCode, programStatus } from "../cli/exit-codes.ts";
import { codeOf, messageOf } from "../errors.ts";
import { groupExit, signalGroup } from "./process-group.ts";

export interface JobOptions {
  readonly argv: readonly [string, ...string[]];
  /** Variables to add to the command's environment. */
  readonly variables: Readonly<Record<string, string>>;
  /** The time between SIGTERM and SIGKILL. */
  readonly graceMs: number;
  /** When to send SIGKILL, by {@link monotonicMs}. SIGTERM comes `graceMs` earlier. null means never. */
  readonly deadlineMs: number | null;
}

/** A message from kvctl to the watchdog. The first message is the {@link JobOptions}. */
export type Order =
  | { readonly type: "extend"; readonly deadlineMs: number }
  | { readonly type: "signal"; readonly signal: NodeJS.Signals }
  | { readonly type: "stop" };

export interface Outcome {
  readonly status: ExitCode;
  /** Whether the job was still running at a `stop` order or at the time for SIGTERM. */
  readonly isStopped: boolean;
  /** The reason why the command could not start, or null. */
  readonly problem: string | null;
}

/** A message from the watchdog to kvctl. `exited` is about the command, and `done` about its whole group. */
export type Report =
  | { readonly type: "started"; readonly group: number }
  | { readonly type: "exited" }
  | { readonly type: "done"; readonly outcome: Outcome };

/** The signals that kvctl forwards to the command. */
export const FORWARDED = [
  "SIGTERM",
  "SIGINT",
  "SIGQUIT",
  "SIGHUP",
  "SIGUSR1",
  "SIGUSR2",
  "SIGWINCH",
] as const;

/** Reads the monotonic clock. Unlike `performance.now()`, it is the same in all processes. */
export function monotonicMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** Runs the watchdog process. */
export async function runWatchdog(): Promise<never> {
  process.title = "kv-watchdog"; // so that it survives a kill of all processes named kvctl or node
  // systemd signals every process of a service, and the watchdog must outlive the command.
  for (const signal of FORWARDED) process.on(signal, () => undefined);
  // Queued messages arrive in one event-loop iteration, so `supervise` must subscribe synchronously.
  const outcome = await new Promise<Outcome>((resolve) =>
    process.once("message", (options: JobOptions) => resolve(supervise(options))),
  );
  await report({ type: "done", outcome });
  process.exit(ExitCode.Success);
}

async function supervise({ argv, variables, graceMs, deadlineMs }: JobOptions): Promise<Outcome> {
  let killAtMs = deadlineMs ?? Infinity;
  const isLate = (): boolean => monotonicMs() >= killAtMs - graceMs;
  if (isLate() || !process.connected) return { status: ExitCode.Lost, isStopped: true, problem: null };

  const [program, ...programArguments] = argv;
  const env = { ...process.env, ...variables };
  let child: ReturnType<typeof spawn>;
  try {
    child = spawn(program, programArguments, { stdio: "inherit", detached: true, env });
  } catch (error) {
    return spawnFailure(error);
  }
  const group = child.pid;
  if (group === undefined) return spawnFailure((await once(child, "error"))[0]);
  void report({ type: "started", group });

  let isStopped = false;
  let timer: NodeJS.Timeout | undefined;
  const stop = (): void => {
    if (isStopped) return;
    isStopped = true;
    signalGroup(group, "SIGTERM");
    setTimeout(() => signalGroup(group, "SIGKILL"), Math.max(1, Math.min(graceMs, killAtMs - monotonicMs())));
  };
  const setDeadline = (atMs: number): void => {
    killAtMs = atMs;
    clearTimeout(timer);
    timer = setTimeout(stop, Math.max(1, atMs - graceMs - monotonicMs()));
  };
  if (deadlineMs !== null) setDeadline(deadlineMs);
  process.once("disconnect", stop);
  process.on("message", (order: Order) => {
    if (order.type === "extend") setDeadline(order.deadlineMs);
    else if (order.type === "signal") signalGroup(group, order.signal);
    else stop();
  });

  await once(child, "exit");
  void report({ type: "exited" });
  await groupExit(group);
  const status = programStatus(child.signalCode ?? child.exitCode ?? ExitCode.Failed);
  // After a pause of the whole host, the exit can be noticed before the overdue timer fires.
  return { status, isStopped: isStopped || isLate(), problem: null };
}

function spawnFailure(error: unknown): Outcome {
  return codeOf(error) === "ENOENT"
    ? { status: ExitCode.CommandNotFound, isStopped: false, problem: "command not found" }
    : { status: ExitCode.CannotExecute, isStopped: false, problem: messageOf(error) };
}

/** Sends a report. That fails only if kvctl has exited, which the `disconnect` event handles. */
function report(message: Report): Promise<unknown> {
  return new Promise((resolve) => process.send?.(message, resolve));
}
