// Where the parts of a member are below a directory that somebody names.

import { existsSync, readdirSync, statSync } from "node:fs";
import { basename, dirname, join, relative, resolve } from "node:path";
import { detectDataDir, nodeFileSystem, pathsOf, WalError } from "@kv/wal";
import { systemReason } from "../text-file.ts";
import { DataError } from "./data-error.ts";

/** The directories of one member. */
export interface MemberPlace {
  /** As it was named. */
  readonly directory: string;
  readonly wal: string;
  /** As it was named; empty: the log is in the directory. */
  readonly walDir: string;
  readonly snap: string;
  readonly v3Database: string;
  /** Whether etcd 2.0.0 or 2.0.1 has laid it out, and no later version has moved it. */
  readonly isOldLayout: boolean;
}

/**
 * @param options `isLogOptional`: snapshots will do where there is no log.
 * @throws {DataError} when no member is there, or its directories may not be read
 */
export async function findMember(
  directory: string,
  walDir: string,
  { isLogOptional = false }: { readonly isLogOptional?: boolean } = {},
): Promise<MemberPlace> {
  const names = namesIn(directory, directory);
  if (names.length === 0) throw new DataError("no-data", directory, "it is empty");
  // Who names `member` means the directory above.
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
  if (kind === "proxy") throw new DataError("no-data", directory, "it is that of a proxy, which has no keys");
  if (kind === "empty") {
    const reason = "there is no member in it: a data directory has `member` in it";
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

/** Why there is nothing to read in the log directory of a member; null when there is. */
export function whyNoLog(dataDir: string, wal: string): string | null {
  try {
    // It stays, empty, when the log moves to a disk of its own.
    if (readdirSync(wal).some((name) => name.endsWith(".wal"))) return null;
    return `${wal}: there is no log in it; is it elsewhere (--wal-dir)?`;
  } catch (cause) {
    const code = cause instanceof Error && "code" in cause ? cause.code : null;
    if (code !== "ENOENT") return `${wal}: ${systemReason(cause)}${cureOf(code, wal)}`;
    const isElsewhere = existsSync(join(dataDir, "member"));
    const hint = isElsewhere ? ": the log is elsewhere (--wal-dir)" : hintBelow(dataDir);
    return `${wal}: there is no such directory${hint}`;
  }
}

/** A service keeps its member one level below its directory: `/var/lib/kvd/default`. */
function hintBelow(directory: string): string {
  try {
    const found = readdirSync(resolve(directory)).filter((name) =>
      existsSync(join(directory, name, "member")),
    );
    const places = found.map((name) => join(directory, name));
    return places.length === 0 ? "" : `; there is a member in ${places.join(", ")}`;
  } catch {
    return ""; // there is nothing to look into
  }
}

function requireLog({ directory, wal, snap }: MemberPlace, walDir: string, isOptional: boolean): void {
  const hasSnapshots = existsSync(snap) && namesIn(directory, snap).some((name) => name.endsWith(".snap"));
  if (existsSync(wal) && namesIn(directory, wal).some((name) => name.endsWith(".wal"))) return;
  if (isOptional && hasSnapshots) return;
  if (walDir !== "") throw new DataError("incomplete", directory, `there is no log in ${walDir}`);
  const missing = hasSnapshots ? "there are snapshots but no log" : "there is no log in it";
  const reason = `${missing}: it was not copied whole, or the log is elsewhere (--wal-dir)`;
  throw new DataError("incomplete", directory, reason);
}

/** The names in `path`, a part of `directory`. */
function namesIn(directory: string, path: string): readonly string[] {
  try {
    return readdirSync(path);
  } catch (cause) {
    throw unreadable(directory, path, cause);
  }
}

/** What the system says about `path`, a part of `directory`, and what helps. */
export function unreadable(directory: string, path: string, cause: unknown): DataError {
  const code = cause instanceof Error && "code" in cause ? cause.code : null;
  if (path === directory) {
    if (code === "ENOENT") return new DataError("no-data", directory, "there is no such directory", cause);
    if (code === "ENOTDIR")
      return new DataError("no-data", directory, "it is a file, not a directory", cause);
  }
  const where = path === directory ? "" : `${relative(directory, path)}: `;
  return new DataError("unreadable", directory, `${where}${systemReason(cause)}${cureOf(code, path)}`, cause);
}

function cureOf(code: unknown, path: string): string {
  return code === "EACCES" || code === "EPERM" ? ownerHint(path, "it") : "";
}

/** Who could: the owner of the path, or of the first directory above it that may be looked at. */
function ownerHint(path: string, name: string): string {
  try {
    return `: ${name} belongs to user ${statSync(path).uid}, and this is user ${process.geteuid?.()}`;
  } catch {
    const parent = dirname(resolve(path));
    return parent === path ? "" : ownerHint(parent, parent);
  }
}
