// Formats an error as one line for the operator: the cause chain, from the failed operation down to the
// system error, followed by a hint.

import { statSync } from "node:fs";
import type { Stats } from "node:fs";
import { dirname } from "node:path";
import process from "node:process";
import type { ErrorFields } from "@kv/server";
import { isSystemError, systemErrorReason, systemErrorText } from "./system-error.ts";

/**
 * Returns an error and its causes, outermost first. Follows the first error of an AggregateError, and stops
 * at a cycle.
 */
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

/** Formats an error: `open /data/x.wal: permission denied (this process runs as user 1000)`. */
export function reasonOf(error: unknown): string {
  const chain = chainOf(error);
  const texts: string[] = [];
  for (const link of chain) {
    const outerText = texts.join(": ");
    const text = addedText(outerText, link);
    if (text !== "" && !outerText.includes(text)) texts.push(text);
  }
  const reason = texts.join(": ") || "unknown error";
  const hint = chain.map(hintOf).find((one) => one !== null) ?? null;
  return hint === null ? reason : `${reason} (${hint})`;
}

/** Returns the message code and details of the outermost error in the cause chain that has them. */
export function fieldsOf(error: unknown): ErrorFields | undefined {
  return chainOf(error).find(hasFields)?.fields;
}

function hasFields(error: unknown): error is { readonly fields: ErrorFields } {
  return (
    error instanceof Error && "fields" in error && error.fields instanceof Object && "code" in error.fields
  );
}

/**
 * Whether the error is a system error or has a code. Any other error is a bug, and its stack should be
 * logged.
 */
export function isExpectedError(error: unknown): boolean {
  return chainOf(error).some((link) => isSystemError(link) || hasOwnCode(link));
}

/** Whether the error has one of this project's codes, which start with `E_`. */
function hasOwnCode(error: unknown): boolean {
  return error instanceof Error && "code" in error && String(error.code).startsWith("E_");
}

/** Returns the text that an error adds to the text of its outer errors. */
function addedText(outerText: string, error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  if (isSystemError(error)) {
    const reason = systemErrorReason(error);
    if (outerText.includes(reason) || (error.path !== undefined && outerText.includes(error.path)))
      return reason;
    return systemErrorText(error);
  }
  return error instanceof TypeError || error instanceof RangeError || error instanceof ReferenceError
    ? `${error.name}: ${error.message}` // the message of a bug is unclear without its type
    : error.message;
}

const DISK_FULL =
  "free 130 MB plus the size of a snapshot, check inodes with `df -i`, and restart; no acknowledged write is lost";
const DISK_FAILURE = "disk or file system failure; check dmesg";
const STALE_MOUNT = "stale file handle; remount the file system";
const CORRUPT =
  "run `kvctl data inspect` on the data directory; if the other members are healthy, replace this member";
/**
 * If a restored or received snapshot precedes the WAL and the snapshot disk is not mounted, the WAL looks
 * corrupt.
 */
const WAL_START_MISSING = `check that --data-dir is mounted; if it is, ${CORRUPT}`;
const WAL_LOST =
  "check that --wal-dir is set and mounted; replace this member only if the WAL is permanently lost";
const WAL_SNAPSHOT_MISMATCH =
  "the WAL and snapshots do not match; check that --wal-dir is mounted. If etcd 3 was killed, start it again and stop it gracefully. If this is a copy of a running member, restore it with `kvctl backup` or replace the member";

const HINTS: Readonly<Record<string, string>> = {
  ENOSPC: DISK_FULL,
  EDQUOT: DISK_FULL,
  EIO: DISK_FAILURE,
  ESTALE: STALE_MOUNT,
  EROFS: "check the mount options, ReadWritePaths= in the systemd unit, and dmesg for disk errors",
  EMFILE: "raise the open file limit with LimitNOFILE= in the systemd unit or with ulimit -n",
  ENFILE: "the system-wide open file limit is reached; raise fs.file-max",
  ENOTDIR: "part of the path is a file; move it or use another path",
  EADDRINUSE: "find the other listener with `ss -ltnp`, or remove overlapping URLs such as [::] and 0.0.0.0",
  EADDRNOTAVAIL: "no local interface has this address; check `ip address`, or listen on 0.0.0.0",
  EAFNOSUPPORT:
    "RestrictAddressFamilies= in the systemd unit must allow AF_UNIX, AF_INET and AF_INET6, or IPv6 is unavailable",
  ENOTFOUND: "the name is not in DNS or /etc/hosts",
  EAI_AGAIN: "the DNS server did not respond or could not resolve the name",
  E_LOCKED: "another kvd or etcd process uses this directory; stop it or use another --data-dir",
  E_CRC: CORRUPT,
  E_DAMAGED: CORRUPT,
  E_TORN: CORRUPT,
  E_GAP: WAL_START_MISSING,
  E_METADATA: CORRUPT,
  E_COMMIT: CORRUPT,
  E_NO_SEGMENT: WAL_START_MISSING,
  E_LOG_LOST: WAL_LOST,
  E_NO_SNAPSHOT: WAL_SNAPSHOT_MISMATCH,
  E_SNAPSHOT_MISMATCH: CORRUPT,
};

/** Returns the hint for an error, or null if there is none. */
function hintOf(error: unknown): string | null {
  if (!(error instanceof Error) || !("code" in error)) return null;
  const isForbidden = error.code === "EACCES" || error.code === "EPERM";
  if (!isForbidden || !isSystemError(error)) return HINTS[String(error.code)] ?? null;
  if (error.syscall === "listen" || error.syscall === "bind") {
    return "ports below 1024 need root or CAP_NET_BIND_SERVICE; see AmbientCapabilities= in systemd";
  }
  const user = process.geteuid?.();
  const known = error.path === undefined ? null : statNearest(error.path);
  if (known?.status.isDirectory() === true && (known.status.mode & PERMISSIONS) === 0)
    return `${known.path} has mode 000, as /home and /root do under ProtectHome=; chmod it, or use /etc/kvd for certificates and /var/lib for data`;
  const owner = known?.status.uid ?? null;
  if (owner === null || owner === user) return `this process runs as user ${user}`;
  return `owned by user ${owner}, but this process runs as user ${user}`;
}

const PERMISSIONS = 0o777;

/** Returns the status of the path or of its nearest accessible ancestor, or null if there is none. */
function statNearest(path: string): { readonly path: string; readonly status: Stats } | null {
  try {
    return { path, status: statSync(path) };
  } catch {
    const parent = dirname(path);
    return parent === path ? null : statNearest(parent);
  }
}
