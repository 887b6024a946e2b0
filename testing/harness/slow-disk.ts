// Slows the disk of a running process, by delaying the calls that wait for it with strace. It works for kvd and for etcd.

import process from "node:process";
import { ServerProcess, type Command } from "./server-process.ts";

/** kvd's WAL waits for the disk in positional writes too, because it uses O_DSYNC. */
const FSYNCS = "fsync,fdatasync,pwritev,pwrite64";

const WRITES = "write,writev,pwritev,pwrite64";

/** Linux usually lets only root attach to a process that is not its child. */
const STRACE: Command = process.getuid?.() === 0 ? ["strace"] : ["sudo", "--non-interactive", "strace"];

/** Delays each fsync of a process until the result is disposed of. Resolves once the first one is delayed. */
export function delayFsyncs(server: ServerProcess, delayMs: number): Promise<AsyncDisposable> {
  return delayCalls(server, FSYNCS, delayMs, []);
}

/** Like `delayFsyncs`, but delays each write to one file, as a frozen file system does. */
export function delayWrites(server: ServerProcess, path: string, delayMs: number): Promise<AsyncDisposable> {
  return delayCalls(server, WRITES, delayMs, ["-P", path]);
}

async function delayCalls(
  { pid }: ServerProcess,
  calls: string,
  delayMs: number,
  filter: readonly string[],
): Promise<AsyncDisposable> {
  const inject = `inject=${calls}:delay_enter=${delayMs}ms`;
  const flags = ["-f", "-e", `trace=${calls}`, "-e", inject, ...filter, "-p", String(pid)];
  const tracer = new ServerProcess(flags, { command: STRACE });
  // sudo passes SIGTERM on, and strace then releases the calls that it holds.
  const stop = async (): Promise<void> => void (await tracer.kill("SIGTERM"));
  try {
    await tracer.logged(/(?:sync|write\w*)\(/);
  } catch (error) {
    await stop();
    throw error;
  }
  return { [Symbol.asyncDispose]: stop };
}
