// Reconstructs what kvctl has inherited from its caller. Before any script runs, Node.js marks descriptors
// close-on-exec, resets ignored signals and raises the open-file limit. It also decodes variables as UTF-8.
// The evidence is in /proc, so other systems get none of it.

import { isUtf8 } from "node:buffer";
import { readFileSync, readdirSync, readlinkSync, statSync } from "node:fs";
import { isHangupIgnored, isIgnoredByParent } from "@kv/server/internal";
import { hasProc } from "./proc-stat.ts";
import { keepsQuit, mayChangeLimit, mayChangeSignals, runsKvctl } from "./shell-script.ts";

const STDERR = 2;
const SHELL = /\/(?:a|ba|da|k|mk|z)?sh$/;
/** The descriptors from which dash and bash read a script. */
const SCRIPT_FDS = [10, 255];
const SCRIPT_MAX_BYTES = 256 * 1_024;

export interface Inheritance {
  /** The descriptors above stderr, each with the file that it refers to. */
  readonly descriptors: readonly { readonly fd: number; readonly file: string | null }[];
  /** The signals that the caller ignores. They affect only a command that installs its own handler. */
  readonly ignoredSignals: readonly NodeJS.Signals[];
  /** The soft limit that Node.js has raised, or null. */
  readonly openFilesLimit: number | null;
  /** The variables that are not UTF-8, as `NAME=VALUE` with one character per byte. */
  readonly rawVariables: readonly string[];
}

let inherited: Inheritance | undefined;

/** The first call decides, and makes kvctl ignore the ignored signals. It must precede any file or connection. */
export function inheritance(): Inheritance {
  if (inherited !== undefined) return inherited;
  const parent = linkOf(process.ppid, "exe") ?? "";
  const script = SHELL.test(parent) ? scriptOf(process.ppid) : "";
  inherited = {
    descriptors: descriptors(),
    ignoredSignals: ignoredSignals(parent, script),
    openFilesLimit: openFilesLimit(parent, script),
    rawVariables: variablesOf("self").filter((entry) => !isUtf8(Buffer.from(entry, "latin1"))),
  };
  for (const signal of inherited.ignoredSignals) process.on(signal, () => undefined);
  return inherited;
}

/** Returns the inherited descriptors, except any that a preloaded module had opened and has closed since. */
export function inheritedDescriptors(): readonly number[] {
  return inheritance().descriptors.flatMap(({ fd, file }) => (linkOf("self", `fd/${fd}`) === file ? fd : []));
}

/** Returns the status flags of a descriptor, such as O_NONBLOCK. */
export function descriptorFlags(fd: number): number {
  return Number.parseInt(/^flags:\s*(\d+)/m.exec(textOf("self", `fdinfo/${fd}`))?.[1] ?? "0", 8);
}

/**
 * Only their type distinguishes inherited descriptors from Node.js's own: event queues, and pipes of which it has
 * both ends. If the parent has such a pipe too, it is inherited, as from make.
 */
function descriptors(): Inheritance["descriptors"] {
  if (!hasProc()) return [];
  const open = readdirSync("/proc/self/fd").map((fd) => ({
    fd: Number(fd),
    file: linkOf("self", `fd/${fd}`),
  }));
  return open.filter(({ fd, file }) => {
    if (fd <= STDERR || file === null || file.startsWith("anon_inode:")) return false;
    if (!file.startsWith("pipe:")) return true;
    const ends = open.filter((other) => other.file === file);
    return (
      ends.length !== 2 || ends.some((end) => end.fd <= STDERR) || linkOf(process.ppid, `fd/${fd}`) === file
    );
  });
}

/** Takes the signals from a parent shell. Other parents, such as time(1), ignore signals only for themselves. */
function ignoredSignals(parent: string, script: string): readonly NodeJS.Signals[] {
  const hangup: NodeJS.Signals[] = isHangupIgnored() ? ["SIGHUP"] : [];
  if (!SHELL.test(parent) || mayChangeSignals(script)) return hangup;
  const candidates: NodeJS.Signals[] = ["SIGINT"];
  // An interactive shell ignores several signals for itself: SIGTTOU in bash, and SIGQUIT with SIGTERM in the others.
  if (!isIgnoredByParent("SIGTTOU")) {
    candidates.push("SIGPIPE", "SIGUSR1", "SIGUSR2", "SIGALRM");
    if (parent.endsWith("/bash") || !isIgnoredByParent("SIGQUIT")) candidates.push("SIGTERM");
    // bash always ignores SIGQUIT for itself.
    if (isIgnoredByParent("SIGINT") && !keepsQuit(script)) candidates.push("SIGQUIT");
  }
  return [...hangup, ...candidates.filter(isIgnoredByParent)];
}

/**
 * Takes the limit from the parent, unless a program such as prlimit or a service manager may have changed it in
 * between. Without evidence it stays raised, because a limit that is too low can stop a server.
 */
function openFilesLimit(parent: string, script: string): number | null {
  const [soft, hard] = limitsOf(process.ppid);
  if (soft === hard || hard !== limitsOf("self")[1] || mayChangeLimit(script)) return null;
  if (/\/(?:kv|kvctl|node)$/.test(starterOf("self"))) return Number(soft);
  const command = /\/(?:timeout|flock)$/.test(parent) ? textOf(process.ppid, "cmdline") : script;
  return runsKvctl(command) && starterOf("self") === starterOf(process.ppid) ? Number(soft) : null;
}

/** Returns a shell's arguments and the text of its script file. */
function scriptOf(pid: number): string {
  const files = SCRIPT_FDS.filter((fd) => linkOf(pid, `fd/${fd}`) !== null).map((fd) => {
    const stats = statSync(`/proc/${pid}/fd/${fd}`, { throwIfNoEntry: false });
    return stats?.isFile() === true && stats.size <= SCRIPT_MAX_BYTES ? textOf(pid, `fd/${fd}`) : "";
  });
  return [textOf(pid, "cmdline"), ...files].join("\n");
}

function limitsOf(pid: number | "self"): readonly string[] {
  return /^Max open files +(\d+) +(\d+)/m.exec(textOf(pid, "limits"))?.slice(1) ?? [];
}

/** bash and zsh set `_` to the program that they start. Other parents pass on their own value. */
function starterOf(pid: number | "self"): string {
  return variablesOf(pid).find((entry) => entry.startsWith("_=")) ?? "";
}

function variablesOf(pid: number | "self"): readonly string[] {
  return textOf(pid, "environ").split("\0");
}

function textOf(pid: number | "self", name: string): string {
  try {
    return hasProc() ? readFileSync(`/proc/${pid}/${name}`, "latin1") : "";
  } catch {
    return ""; // the process has exited, or belongs to another user
  }
}

function linkOf(pid: number | "self", name: string): string | null {
  try {
    return readlinkSync(`/proc/${pid}/${name}`);
  } catch {
    return null; // the descriptor is closed, or the process belongs to another user
  }
}
