// Reconstructs what kvctl has inherited from its caller. Before any script runs, Node.js marks descriptors
// close-on-exec, resets an ignored SIGHUP, and decodes variables as UTF-8.
// The evidence is in /proc, so other systems get none of it.

import { isUtf8 } from "node:buffer";
import { readFileSync, readdirSync, readlinkSync } from "node:fs";
import { isHangupIgnored } from "@kv/server/internal";
import { hasProc } from "./proc-stat.ts";

const STDERR = 2;

export interface Inheritance {
  /** The descriptors above stderr, each with the file that it refers to. */
  readonly descriptors: readonly { readonly fd: number; readonly file: string | null }[];
  /** Whether the caller ignores SIGHUP, as under nohup. */
  readonly ignoresHangup: boolean;
  /** The variables that are not UTF-8, as `NAME=VALUE` with one character per byte. */
  readonly rawVariables: readonly string[];
}

let inherited: Inheritance | undefined;

/** The first call decides. It must precede any file or connection. */
export function inheritance(): Inheritance {
  return (inherited ??= {
    descriptors: descriptors(),
    ignoresHangup: isHangupIgnored(),
    rawVariables: textOf("environ")
      .split("\0")
      .filter((entry) => !isUtf8(Buffer.from(entry, "latin1"))),
  });
}

/** Returns the inherited descriptors, except any that a preloaded module had opened and has closed since. */
export function inheritedDescriptors(): readonly number[] {
  return inheritance().descriptors.flatMap(({ fd, file }) => (linkOf("self", `fd/${fd}`) === file ? fd : []));
}

/** Returns the status flags of a descriptor, such as O_NONBLOCK. */
export function descriptorFlags(fd: number): number {
  return Number.parseInt(/^flags:\s*(\d+)/m.exec(textOf(`fdinfo/${fd}`))?.[1] ?? "0", 8);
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

function textOf(name: string): string {
  try {
    return hasProc() ? readFileSync(`/proc/self/${name}`, "latin1") : "";
  } catch {
    return ""; // the descriptor is closed
  }
}

function linkOf(pid: number | "self", name: string): string | null {
  try {
    return readlinkSync(`/proc/${pid}/${name}`);
  } catch {
    return null; // the descriptor is closed, or the process belongs to another user
  }
}
