// Why something failed, and what helps, as one line for an operator: the chain of causes from what was
// being done down to what the operating system said, then the cure for that.

import { statSync } from "node:fs";
import { dirname } from "node:path";
import process from "node:process";
import { isSystemError, systemErrorReason, systemErrorText } from "./system-error.ts";

/** An error and its causes, outermost first; of several at once the first. Ends where a chain bites its tail. */
function chainOf(error: unknown): readonly unknown[] {
  const chain = new Set<unknown>();
  let link = error;
  while (link !== undefined && link !== null && !chain.has(link)) {
    chain.add(link);
    if (link instanceof AggregateError) link = link.errors[0];
    else link = link instanceof Error ? link.cause : undefined;
  }
  return chain.size === 0 ? [error] : [...chain];
}

/** Why: `the log can no longer be written: write /data/x.wal: no space left on device (free some space…)`. */
export function reasonOf(error: unknown): string {
  const chain = chainOf(error);
  const texts: string[] = [];
  for (const link of chain) {
    const said = texts.join(": ");
    const text = textBehind(said, link);
    if (text !== "" && !said.includes(text)) texts.push(text);
  }
  const reason = texts.join(": ") || "unknown error";
  const cure = chain.map(cureOf).find((one) => one !== null) ?? null;
  return cure === null ? reason : `${reason} (${cure})`;
}

/** Whether somebody thought of this failure; anything else is a bug, and needs its stack. */
export function isForeseen(error: unknown): boolean {
  return chainOf(error).some((link) => isSystemError(link) || hasOwnCode(link));
}

/** Codes of this project begin with `E_`. */
function hasOwnCode(error: unknown): boolean {
  return error instanceof Error && "code" in error && String(error.code).startsWith("E_");
}

/** What an error adds to what its outer ones have said. */
function textBehind(said: string, error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  if (isSystemError(error)) {
    const reason = systemErrorReason(error);
    if (said.includes(reason) || (error.path !== undefined && said.includes(error.path))) return reason;
    return systemErrorText(error);
  }
  return error instanceof TypeError || error instanceof RangeError || error instanceof ReferenceError
    ? `${error.name}: ${error.message}` // the text of a bug alone says little
    : error.message;
}

const DISK_FULL =
  "free some space, up to 130 MB and the size of a snapshot, or inodes where `df -i` shows none, and start again: what was acknowledged is safe";
const DISK_FAILS = "the disk or its file system fails: dmesg tells more";
const DISK_GONE = "the server of this file system does not know it any more: mount it again";
const DAMAGED =
  "`kvctl data inspect` with the data directory tells what is lost; for a lone member it names what loses least; while other members run, remove this member, empty its directory, and that of --wal-dir, and add it anew";
/** Where a restored or received snapshot came before the log, and its disk is not mounted, the log looks damaged. */
const NO_BEGINNING = `is the disk of --data-dir mounted? If it is not, mount it, and start again: nothing is lost. If it is, ${DAMAGED}`;
const LOG_LOST =
  "was --wal-dir forgotten, or is its disk not mounted? Only if the log is gone for good, and while other members run, remove this member, empty its directory, and add it anew";
const OF_TWO_MOMENTS =
  "log and snapshots are not of one moment. Is the disk of --wal-dir mounted? Of an etcd 3 that was killed: start that once more, and stop it. Else this is a copy that was made while the member ran: `kvctl backup` makes a copy of it that can be restored; but while other members run, remove this one, empty its directory, and that of --wal-dir, and add it anew";

/** What helps, by the code of an error. */
const CURES: Readonly<Record<string, string>> = {
  ENOSPC: DISK_FULL,
  EDQUOT: DISK_FULL,
  EIO: DISK_FAILS,
  ESTALE: DISK_GONE,
  EROFS: `mounted so; or kept so by the unit, where ReadWritePaths= opens it; or since ${DISK_FAILS}`,
  EMFILE: "raise the limit of open files: LimitNOFILE= of the unit, ulimit -n in a shell",
  ENFILE: "the whole machine has too many files open: raise fs.file-max",
  ENOTDIR: "a file is in the place of a directory: name another one, or move the file away",
  EADDRINUSE:
    "another program listens there, which `ss -ltnp` names, or another URL of the same flag covers it, as [::] does 0.0.0.0",
  EADDRNOTAVAIL: "no interface of this machine has this address: `ip address` lists them, 0.0.0.0 is all",
  EAFNOSUPPORT:
    "RestrictAddressFamilies= of the unit has to name AF_UNIX, for the lock of the data directory, AF_INET and AF_INET6; or this machine has no IPv6",
  ENOTFOUND: "neither DNS nor /etc/hosts knows this name",
  EAI_AGAIN: "the name server does not answer, or does not know this name",
  E_LOCKED: "another kvd or etcd runs on this directory: end it, or give this one a --data-dir of its own",
  E_CRC: DAMAGED,
  E_DAMAGED: DAMAGED,
  E_TORN: DAMAGED,
  E_GAP: NO_BEGINNING,
  E_METADATA: DAMAGED,
  E_COMMIT: DAMAGED,
  E_NO_SEGMENT: NO_BEGINNING,
  E_LOG_LOST: LOG_LOST,
  E_NO_SNAPSHOT: OF_TWO_MOMENTS,
  E_SNAPSHOT_MISMATCH: DAMAGED,
};

/** null: nothing to say beyond the reason. */
function cureOf(error: unknown): string | null {
  if (!(error instanceof Error) || !("code" in error)) return null;
  const isForbidden = error.code === "EACCES" || error.code === "EPERM";
  if (!isForbidden || !isSystemError(error)) return CURES[String(error.code)] ?? null;
  if (error.syscall === "listen" || error.syscall === "bind") {
    return "ports below 1024 need root or CAP_NET_BIND_SERVICE: AmbientCapabilities= of the unit";
  }
  const user = process.geteuid?.();
  const known = error.path === undefined ? null : nearestTo(error.path);
  if (known?.isClosed === true)
    return `${known.path} is closed to everybody, as units with ProtectHome= find /home and /root: open it with chmod, or keep certificates below /etc/kvd and data below /var/lib`;
  const owner = known?.uid ?? null;
  if (owner === null || owner === user) return `this process runs as user ${user}`;
  return `it belongs to user ${owner} and this process runs as user ${user}: change the one or the other`;
}

const PERMISSIONS = 0o777;

interface Known {
  readonly path: string;
  readonly uid: number;
  /** A directory into which nobody may look. */
  readonly isClosed: boolean;
}

/** A file, or the first directory above it that may be looked at; null: there is none. */
function nearestTo(path: string): Known | null {
  try {
    const status = statSync(path);
    return { path, uid: status.uid, isClosed: status.isDirectory() && (status.mode & PERMISSIONS) === 0 };
  } catch {
    const parent = dirname(path);
    return parent === path ? null : nearestTo(parent);
  }
}
