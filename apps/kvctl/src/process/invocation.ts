// Describes the command after `--`, with the file descriptors and ignored signals that it inherits through kvctl.

import { readdirSync, readlinkSync } from "node:fs";
import type { Call } from "../cli/command.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import type { Printer } from "../io/print.ts";
import { isTerminal } from "../io/terminal.ts";
import { restoreIgnoredSignals, withIgnoredSignals } from "./ignored-signals.ts";
import { processStat } from "./proc-stat.ts";

const STDIN = 0;
const STDERR = 2;

/** With socket activation, a service uses its sockets only if LISTEN_PID is its own PID (sd_listen_fds(3)). */
const WITH_LISTEN_PID = ["/bin/sh", "-c", 'export LISTEN_PID=$$; exec "$@"', "sh"] as const;

export interface Invocation {
  readonly argv: readonly [string, ...string[]];
  /** The descriptors above stderr that kvctl has inherited, in ascending order. They are found only on Linux. */
  readonly descriptors: readonly number[];
  /** The signals that the caller ignores. They affect only a command that installs its own handler. */
  readonly ignoredSignals: readonly NodeJS.Signals[];
}

/**
 * Splits the arguments at `--`, and restores the ignored signals if a command follows. Call it before opening any
 * file or connection.
 *
 * @throws {KvctlError} E_ARGUMENT
 */
export function splitInvocation({ words, globals }: Call): {
  readonly words: readonly string[];
  readonly command: Invocation | null;
} {
  const end = words.indexOf("--");
  if (end < 0) return { words, command: null };
  const [program = "", ...programArguments] = words.slice(end + 1);
  const argv = [program, ...programArguments] as const;
  if (program === "") throw argumentError("command required after --");
  if (process.platform === "win32") throw argumentError("running a command needs POSIX process groups");
  // Node.js would replace the invalid bytes, and so pass another file name.
  if (!argv.every((word) => word.isWellFormed())) throw argumentError("the command must be valid UTF-8");
  // Reading the password from a pipe would also consume the start of the command's input.
  const { username, password, passwordFile } = globals;
  if (username?.includes(":") === false && (password ?? passwordFile) === null && !isTerminal(STDIN))
    throw argumentError("standard input belongs to the command; use --password-file or ETCDCTL_PASSWORD");
  const isActivated = process.env["LISTEN_PID"] === String(process.pid);
  const descriptors = inheritedDescriptors();
  const ignoredSignals = restoreIgnoredSignals();
  return {
    words: words.slice(0, end),
    command: {
      argv: withIgnoredSignals(isActivated ? [...WITH_LISTEN_PID, ...argv] : argv, ignoredSignals),
      descriptors,
      ignoredSignals,
    },
  };
}

/** Returns the `stdio` option that passes the standard streams and the descriptors under their own numbers. */
export function stdioOf({ descriptors }: Invocation): (number | "ignore")[] {
  const length = (descriptors.at(-1) ?? STDERR) + 1;
  return Array.from({ length }, (_, fd) => (fd <= STDERR || descriptors.includes(fd) ? fd : "ignore"));
}

/** Warns if orphaned processes become kvctl's children, because Node.js cannot reap them. */
export function warnIfInit(printer: Printer): void {
  if (process.pid === 1)
    printer.warn("kvctl is PID 1 and cannot reap orphaned processes; use an init, such as docker run --init");
}

/**
 * Node.js marks inherited descriptors close-on-exec, so only their type distinguishes them from its own: event
 * queues, and pipes of which it has both ends. If the parent has such a pipe too, it is inherited, as from make.
 */
function inheritedDescriptors(): readonly number[] {
  if (processStat(process.pid) === null) return [];
  const open = readdirSync("/proc/self/fd").map((fd) => ({ fd: Number(fd), file: fileOf("self", fd) }));
  const inherited = open.filter(({ fd, file }) => {
    if (fd <= STDERR || file === null || file.startsWith("anon_inode:")) return false;
    if (!file.startsWith("pipe:")) return true;
    const ends = open.filter((other) => other.file === file);
    return ends.length !== 2 || ends.some((end) => end.fd <= STDERR) || fileOf(process.ppid, fd) === file;
  });
  return inherited.map(({ fd }) => fd).toSorted((a, b) => a - b);
}

function fileOf(pid: number | "self", fd: number | string): string | null {
  try {
    return readlinkSync(`/proc/${pid}/fd/${fd}`);
  } catch {
    return null; // the descriptor is closed, or the process belongs to another user
  }
}
