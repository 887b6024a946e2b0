// Locates a member's WAL, snapshots and v3 database in a data directory.

import { existsSync, readdirSync, statSync } from "node:fs";
import { basename, dirname, join, relative, resolve } from "node:path";
import { nodeFileSystem, pathsOf, WalError } from "@kv/wal";
import { detectDataDir, isWalFile } from "@kv/wal/internal";
import { systemReason } from "../io/text-file.ts";
import { DataError } from "./data-error.ts";

export interface MemberPaths {
  /** The data directory as the user gave it. */
  readonly directory: string;
  readonly wal: string;
  /** The --wal-dir value, or "" if the WAL is in the data directory. */
  readonly walDir: string;
  readonly snap: string;
  readonly v3Database: string;
  /** Whether the directory still has the layout of etcd 2.0.0 and 2.0.1. */
  readonly isOldLayout: boolean;
}

/**
 * Locates the member's files. If `isLogOptional` is set, snapshots without a WAL are accepted.
 *
 * @throws {DataError} if the directory has no member data or is unreadable
 */
export async function findMember(
  directory: string,
  walDir: string,
  { isLogOptional = false }: { readonly isLogOptional?: boolean } = {},
): Promise<MemberPaths> {
  const names = namesIn(directory, directory);
  if (names.length === 0) throw new DataError("no-data", directory, "the directory is empty");
  // If the user passed the `member` subdirectory, use its parent.
  const isInside = basename(resolve(directory)) === "member" && names.includes("snap");
  const dataDir = isInside ? dirname(resolve(directory)) : directory;
  const kind = await detectDataDir(dataDir, nodeFileSystem, { walDir }).catch((cause: unknown) => {
    if (!(cause instanceof WalError)) throw cause;
    throw new DataError(
      cause.systemCode === null ? "no-data" : "unreadable",
      directory,
      cause.message,
      cause,
    );
  });
  if (kind === "proxy")
    throw new DataError("no-data", directory, "this is a proxy's directory, which contains no keys");
  if (kind === "empty") {
    const reason = "not a data directory: it has no `member` subdirectory";
    throw new DataError("no-data", directory, reason + hintBelow(dataDir));
  }
  const paths = pathsOf(dataDir, { walDir });
  const isOldLayout = kind === "member-2.0.0";
  const oldSnap = join(dataDir, "snap");
  const place = {
    directory,
    wal: isOldLayout && walDir === "" ? join(dataDir, "wal") : paths.wal,
    walDir,
    snap: isOldLayout && existsSync(oldSnap) ? oldSnap : paths.snap,
    v3Database: paths.v3Database,
    isOldLayout,
  };
  requireLog(place, walDir, isLogOptional);
  return place;
}

/** Returns the reason why the WAL directory has no readable WAL, or null if it has one. */
export function missingWalReason(dataDir: string, wal: string): string | null {
  try {
    // The directory remains, empty, after the WAL is moved to a dedicated disk.
    if (readdirSync(wal).some(isWalFile)) return null;
    return `${wal}: no WAL files found; if the WAL is elsewhere, set --wal-dir`;
  } catch (cause) {
    const code = cause instanceof Error && "code" in cause ? cause.code : null;
    if (code !== "ENOENT") return `${wal}: ${systemReason(cause)}${hintOf(code, wal)}`;
    const isElsewhere = existsSync(join(dataDir, "member"));
    const hint = isElsewhere ? "; if the WAL is elsewhere, set --wal-dir" : hintBelow(dataDir);
    return `${wal}: no such directory${hint}`;
  }
}

/** Suggests data directories one level down, where a service keeps them (`/var/lib/kvd/default`). */
function hintBelow(directory: string): string {
  try {
    const found = readdirSync(resolve(directory)).filter((name) =>
      existsSync(join(directory, name, "member")),
    );
    const places = found.map((name) => join(directory, name));
    return places.length === 0 ? "" : `; found member data in ${places.join(", ")}`;
  } catch {
    return ""; // the directory is missing or unreadable
  }
}

function requireLog({ directory, wal, snap }: MemberPaths, walDir: string, isOptional: boolean): void {
  const hasSnapshots = existsSync(snap) && namesIn(directory, snap).some((name) => name.endsWith(".snap"));
  if (existsSync(wal) && namesIn(directory, wal).some(isWalFile)) return;
  if (isOptional && hasSnapshots) return;
  if (walDir !== "") throw new DataError("incomplete", directory, `no WAL files in ${walDir}`);
  const missing = hasSnapshots ? "found snapshots but no WAL" : "no WAL files found";
  const reason = `${missing}: the copy is incomplete, or the WAL is elsewhere (--wal-dir)`;
  throw new DataError("incomplete", directory, reason);
}

/** Lists `path`, attributing errors to the data directory `directory`. */
function namesIn(directory: string, path: string): readonly string[] {
  try {
    return readdirSync(path);
  } catch (cause) {
    throw unreadable(directory, path, cause);
  }
}

/** Converts a system error on `path`, inside `directory`, to a DataError with a hint. */
export function unreadable(directory: string, path: string, cause: unknown): DataError {
  const code = cause instanceof Error && "code" in cause ? cause.code : null;
  if (path === directory) {
    if (code === "ENOENT") return new DataError("no-data", directory, "no such directory", cause);
    if (code === "ENOTDIR") return new DataError("no-data", directory, "not a directory", cause);
  }
  const where = path === directory ? "" : `${relative(directory, path)}: `;
  return new DataError("unreadable", directory, `${where}${systemReason(cause)}${hintOf(code, path)}`, cause);
}

function hintOf(code: unknown, path: string): string {
  return code === "EACCES" || code === "EPERM" ? ownerHint(path, "it") : "";
}

/** Names the owner of `path`, or of its nearest accessible ancestor. */
function ownerHint(path: string, name: string): string {
  try {
    return `: ${name} is owned by uid ${statSync(path).uid}, but kvctl runs as uid ${process.geteuid?.()}`;
  } catch {
    const parent = dirname(resolve(path));
    return parent === path ? "" : ownerHint(parent, parent);
  }
}
