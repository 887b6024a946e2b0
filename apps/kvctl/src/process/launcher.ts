// Starts every child process of kvctl. A user's program gets kvctl's inheritance, which trampoline.ts restores.

import type { ChildProcess, SpawnOptions } from "node:child_process";
import { on } from "node:events";
import { existsSync } from "node:fs";
import { ExitCode, programStatus } from "../errors/exit-codes.ts";
import { KvctlError } from "../errors/kvctl-error.ts";
import { inheritedDescriptors } from "./inheritance.ts";
import { processStat } from "./proc-stat.ts";
import { buildProgram, ENV_PROGRAM, isEnvArgument } from "./trampoline.ts";
import type { Argv, Program, ProgramOptions } from "./trampoline.ts";

/** Half of Linux's lowest limit for all variables and arguments. */
const REPLACEMENT_MAX_BYTES = 64 * 1_024;

/** A running program. */
export interface Child {
  readonly pid: number;
  /** Resolves to the exit status as a shell reports it. */
  readonly status: Promise<ExitCode>;
}

/** Starts the program, or rejects with a KvctlError whose exit code is 126 or 127. */
export type Launch = (program: Program, options?: Pick<SpawnOptions, "detached">) => Promise<Child>;

const SPAWN_ERRORS = new Map<unknown, string>([
  ["ENOENT", "command not found"],
  ["EACCES", "permission denied"],
  ["E2BIG", "its arguments and environment variables exceed the system's size limit"],
]);

/** The worker is source text, because the single executable has no files to load. */
const WORKER = `
  const { parentPort, workerData: mayReap } = require("node:worker_threads");
  const { spawn } = require("node:child_process");
  const fail = ({ code, message }) => parentPort.postMessage({ code, message });
  parentPort.once("message", ({ argv, options }) => {
    try {
      const child = spawn(argv[0], argv.slice(1), options).on("error", fail);
      if (child.pid === undefined) return;
      child.on("exit", (code, signal) => parentPort.postMessage(signal ?? code));
      parentPort.postMessage(child.pid);
      Atomics.wait(mayReap, 0, 0);
    } catch (error) {
      fail(error);
    }
  });
  parentPort.postMessage("ready");`;

/** Starts a process that belongs to kvctl itself, such as the watchdog. */
export function startHelper([file, ...words]: Argv, options: SpawnOptions): ChildProcess {
  // Load the module only now, because `exec` and `pull` often start no child.
  return process.getBuiltinModule("node:child_process").spawn(file, words, options);
}

/** Returns an environment that finds the system's utilities even if the caller's PATH lacks them. */
export function withSystemPath(): NodeJS.ProcessEnv {
  return { ...process.env, PATH: [process.env["PATH"], "/usr/bin:/bin"].filter(Boolean).join(":") };
}

/** Runs a system utility, and resolves to its output, or to "" if it fails. */
export function helperOutput([file, ...words]: Argv): Promise<string> {
  const { execFile } = process.getBuiltinModule("node:child_process");
  return new Promise((resolve) =>
    execFile(file, words, { env: withSystemPath() }, (error, stdout) =>
      resolve(error === null ? stdout : ""),
    ),
  );
}

let canEnvSplit: boolean | undefined;

/** Returns the arguments for starting a user's program. */
export function programOf(argv: Argv, options: ProgramOptions = {}): Program {
  return buildProgram(argv, options, () => {
    const { spawnSync } = process.getBuiltinModule("node:child_process");
    return (canEnvSplit ??= spawnSync(ENV_PROGRAM, ["-S", "-i"], { stdio: "ignore" }).status === 0);
  });
}

/** Starts a user's program whose exact exit status kvctl does not pass on. */
export function startProgram(
  argv: Argv,
  options: ProgramOptions & Pick<SpawnOptions, "detached">,
): ChildProcess {
  const { argv: words, env, stdio } = programOf(argv, options);
  return startHelper(words, { env, stdio: [...stdio], detached: options.detached ?? false });
}

/** Returns only if the program cannot replace kvctl. Windows lacks `process.execve`, which also closes descriptors. */
export function maybeReplaceProcess(argv: Argv, variables: NodeJS.ProcessEnv): void {
  if (process.execve === undefined || inheritedDescriptors().length > 0 || !existsSync(ENV_PROGRAM)) return;
  const { argv: words, env } = programOf(argv, { variables, isReplacement: true });
  if (isEnvArgument(words[0]) || Buffer.byteLength(JSON.stringify([words, env])) > REPLACEMENT_MAX_BYTES)
    return;
  // Node.js ignores these signals, which the command would inherit. A handled signal reverts to its default.
  for (const signal of ["SIGPIPE", "SIGXFSZ"]) process.on(signal, () => undefined);
  // Node.js aborts if `execve` fails, so env looks for the program.
  process.execve(ENV_PROGRAM, ["env", ...words], env);
}

/**
 * Returns a function that launches one program without further delay, and reports its exact exit status.
 *
 * Node.js reports death by a real-time signal as exit code 0. The signal's number is in /proc until the
 * child is reaped, which the event loop that spawned it does immediately. A worker thread therefore spawns the
 * child, and blocks until the main thread has read the zombie's status.
 */
export async function prepareLaunch(): Promise<Launch> {
  const mayReap = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  // Piping the worker's output would make the standard streams non-blocking, also for the program.
  const isolated = { env: {}, execArgv: [], stdout: true, stderr: true };
  const { Worker } = process.getBuiltinModule("node:worker_threads");
  const worker = new Worker(WORKER, { eval: true, workerData: mayReap, ...isolated });
  const messages = on(worker, "message");
  const receive = async <T>(): Promise<T> => (await messages.next()).value?.[0];
  await receive<"ready">();

  return async ({ argv, env, stdio }, options) => {
    worker.postMessage({ argv, options: { ...options, env, stdio } }, []);
    const pid = await receive<number | { readonly code: unknown; readonly message: string }>();
    if (typeof pid !== "number") {
      const problem = `cannot run ${JSON.stringify(argv[0])}: ${SPAWN_ERRORS.get(pid.code) ?? pid.message}`;
      const exitCode = pid.code === "ENOENT" ? ExitCode.CommandNotFound : ExitCode.CannotExecute;
      throw new KvctlError("E_COMMAND", `Error:  ${problem}`, { exitCode });
    }
    const wait = async (): Promise<ExitCode> => {
      const signal = await fatalSignal(pid);
      Atomics.store(mayReap, 0, 1);
      Atomics.notify(mayReap, 0);
      const exit = await receive<number | NodeJS.Signals>();
      return programStatus(signal === 0 ? exit : 128 + signal);
    };
    return { pid, status: wait() };
  };
}

/** Resolves to the signal that killed a child, or to 0 if the child has exited normally or is not in /proc. */
function fatalSignal(pid: number): Promise<number> {
  return new Promise((resolve) => {
    const check = (): void => {
      const stat = processStat(pid);
      if (stat?.isZombie === false) return;
      process.off("SIGCHLD", check);
      resolve(stat?.fatalSignal ?? 0);
    };
    process.on("SIGCHLD", check);
    check();
  });
}
