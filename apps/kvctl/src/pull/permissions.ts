// Decides the owner, group and mode of the files and directories that `pull` creates.

import type { Stats } from "node:fs";
import { constants, mkdir, open, rmdir, stat } from "node:fs/promises";
import type { FileHandle } from "node:fs/promises";
import { dirname } from "node:path";
import { nodeFileSystem } from "@kv/wal";
import { argumentError } from "../errors/kvctl-error.ts";
import { systemReason } from "../io/text-file.ts";
import { helperOutput } from "../process/launcher.ts";

const DEFAULT_MODE = 0o600;
const ID_MAX = 2 ** 32 - 2;

/** An ID that is not specified stays as the kernel assigns it, for example from a setgid directory. */
export interface Permissions {
  readonly mode?: number | undefined;
  readonly uid?: number | undefined;
  readonly gid?: number | undefined;
  /** Set if the IDs are those of a replaced file, instead of the user's choice. */
  readonly isInherited?: boolean;
}

/** Resolves `USER[:GROUP]`, where each part is a name or a numeric ID. */
export async function parseOwner(text: string): Promise<Permissions> {
  const [, user, group] = /^([^:]+)(?::([^:]+))?$/.exec(text) ?? [];
  if (user === undefined) throw argumentError(`--owner needs USER or USER:GROUP, got '${text}'`);
  return { uid: await idOf("user", user), gid: group === undefined ? undefined : await idOf("group", group) };
}

/** Node.js cannot look up names. The system's programs also find those in LDAP. */
async function idOf(kind: "user" | "group", name: string): Promise<number> {
  if (/^\d+$/.test(name) && Number(name) <= ID_MAX) return Number(name);
  const [program, argument] = kind === "user" ? ["id", "-u"] : ["getent", "group"];
  const found = await helperOutput([program, argument, "--", name]);
  const id = /^(?:[^:]*:[^:]*:)?(\d+)/.exec(found)?.[1];
  if (id === undefined)
    throw argumentError(`--owner: cannot find the ${kind} '${name}'; check the name, or use a numeric ID`);
  return Number(id);
}

/** Returns the permissions of a file that takes the place of `previous`. */
export function permissionsOf(previous: Stats | null, given: Permissions): Permissions & { mode: number } {
  if (previous?.isFile() !== true) return { ...given, mode: given.mode ?? DEFAULT_MODE };
  return {
    uid: previous.uid,
    gid: previous.gid,
    mode: given.mode ?? previous.mode & 0o7777,
    isInherited: true,
  };
}

/**
 * Sets the owner of a new entry, and adds the mode bits that it lacks. It makes no call that is unnecessary, because
 * some file systems support neither. `target` is the path for the error message. Returns false if it could not
 * keep an inherited owner or group, whose users can still read the file.
 */
export async function setPermissions(
  entry: FileHandle,
  wanted: Permissions,
  target: string,
): Promise<boolean> {
  const actual = await entry.stat();
  const { uid = actual.uid, gid = actual.gid, mode = 0 } = wanted;
  let isOwnerKept = true;
  if (uid !== actual.uid || gid !== actual.gid)
    await entry.chown(uid, gid).catch(async (error: unknown) => {
      isOwnerKept = false;
      if (wanted.isInherited === true && (await keepReaders(entry, uid, gid, mode))) return;
      const problem = `cannot give ${target} the owner and group ${uid}:${gid}: ${systemReason(error)}`;
      throw argumentError(`${problem}; run pull as root, or as that user`);
    });
  const bits = isOwnerKept ? mode : mode & 0o777; // setuid and setgid would apply to other IDs
  if ((actual.mode & bits) !== bits) await entry.chmod(actual.mode | bits);
  return isOwnerKept;
}

/** Keeps at least the group, if possible. Returns whether `uid` can read the file, and no group gains or loses that. */
async function keepReaders(file: FileHandle, uid: number, gid: number, mode: number): Promise<boolean> {
  await file.chown(-1, gid).catch(() => null);
  const actual = await file.stat();
  const [canGroupRead, canOthersRead] = [(mode & 0o040) !== 0, (mode & 0o004) !== 0];
  if (actual.gid !== gid && canGroupRead !== canOthersRead) return false;
  if (uid === 0 || uid === actual.uid || (canGroupRead && canOthersRead)) return true;
  const groups = (await helperOutput(["id", "-G", "--", String(uid)])).split(/\s/);
  return groups.includes(String(actual.gid)) ? canGroupRead : canOthersRead;
}

/** Creates a missing directory and its parents, which every user who may read new files can list. */
export async function makeDirectory(path: string, files: Permissions): Promise<void> {
  if ((await stat(path).catch(() => null))?.isDirectory() === true) return;
  if (dirname(path) !== path) await makeDirectory(dirname(path), files);
  const readers = (files.mode ?? DEFAULT_MODE) & 0o044;
  const mode = 0o700 | readers | (readers >> 2);
  // With `recursive`, a directory that another process has just created is not an error.
  if ((await mkdir(path, { recursive: true, mode })) === undefined) return;
  try {
    await using directory = await open(path, constants.O_NOFOLLOW);
    await setPermissions(directory, { ...files, mode }, path);
  } catch (error) {
    await rmdir(path); // the next run would keep it as it is
    throw error;
  }
  await nodeFileSystem.syncDirectory(dirname(path));
}
