// Holds the files that `pull` has not installed yet: a private copy for the check, and then temporary files.

import { lstat, mkdir, mkdtemp, open, readFile, readdir, rename, rm, stat, symlink } from "node:fs/promises";
import type { FileHandle } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { forEachConcurrently } from "../dump/bulk.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import { hasProc } from "../process/proc-stat.ts";
import { sendSignal } from "../process/process-tree.ts";
import { copyAcls } from "./acl.ts";
import { MANIFEST_NAME } from "./manifest.ts";
import { setPermissions } from "./permissions.ts";
import type { Permissions } from "./permissions.ts";

/** The files that are open at a time, and share one run of ls and cp. */
const BATCH_FILES = 100;

/** The file operations in flight. The file system commits concurrent fsyncs together. */
export const CONCURRENT_FILES = 16;

interface StagedFile {
  readonly name: string;
  readonly content: Buffer;
  /** The innermost directory above the file that exists. */
  readonly nearest: string;
  /** Whether it replaces a file whose ACL, if any, has an effect. */
  readonly mayHaveAcl?: boolean;
  readonly permissions: Permissions & { readonly mode: number };
}

/** The temporary files of one update. Disposal removes those that remain. */
export class Staging implements AsyncDisposable {
  /** The names of the written files that could not keep their owner or group. */
  readonly ownerChanges: string[] = [];
  readonly #folder: string;
  readonly #prefix: string;
  /** The temporary path of each relative name. */
  readonly #files = new Map<string, string>();
  readonly #foldedNames = new Set<string>();
  #copy: string | null = null;

  constructor(folder: string) {
    this.#folder = folder;
    this.#prefix = `.${basename(folder)}${MANIFEST_NAME}-`;
  }

  /**
   * Writes files to a private directory outside the folder, and returns its path. From there, `../NAME` leads to
   * the same file as from the folder.
   */
  async copyOutside(files: readonly StagedFile[]): Promise<string> {
    const parent = dirname(this.#folder);
    let path = (this.#copy = await this.#makePrivateDirectory());
    if (dirname(path) !== parent) {
      for (const name of await readdir(parent).catch(() => []))
        if (name !== basename(this.#folder)) await symlink(join(parent, name), join(path, name));
      path = join(path, basename(this.#folder));
    }
    for (const name of new Set([".", ...files.map((file) => dirname(file.name))]))
      await mkdir(join(path, name), { recursive: true });
    for (const { name, content, permissions } of files) {
      const mode = permissions.mode & 0o777;
      await using file = await open(join(path, name), "wx", mode);
      await file.writeFile(content);
      await setPermissions(file, { mode }, name);
    }
    return path;
  }

  /**
   * Writes and fsyncs a hidden file for each one. Returns false if it could not check for the ACLs of the files that they
   * replace.
   */
  async write(files: readonly StagedFile[]): Promise<boolean> {
    let areAclsKept = true;
    for (let start = 0; start < files.length; start += BATCH_FILES) {
      const batch: (StagedFile & { readonly file: FileHandle; readonly path: string })[] = [];
      try {
        await forEachConcurrently(
          files.slice(start, start + BATCH_FILES),
          CONCURRENT_FILES,
          async (staged) => {
            const file = await this.#create(staged);
            batch.push({ ...staged, file, path: join(this.#folder, staged.name) });
          },
        );
        if (!(await copyAcls(batch.filter(({ mayHaveAcl }) => mayHaveAcl === true)))) areAclsKept = false;
        for (const { name } of batch) await this.#checkCase(name);
        await forEachConcurrently(
          batch,
          CONCURRENT_FILES,
          async ({ name, file, path, content, permissions }) => {
            await file.writeFile(content);
            if (!(await setPermissions(file, permissions, path))) this.ownerChanges.push(name);
            await file.sync();
          },
        );
      } finally {
        await Promise.all(batch.map(({ file }) => file.close()));
      }
    }
    return areAclsKept;
  }

  /** Renames a file from {@link write} into place. */
  async install(name: string): Promise<void> {
    await rename(this.#files.get(name) ?? "", join(this.#folder, name));
    this.#files.delete(name);
  }

  /** Deletes what killed runs have left in a directory. A restarted container has the same PID again. */
  async removeAbandoned(directory: string): Promise<void> {
    for (const name of await readdir(directory).catch(() => [])) {
      if (!name.startsWith(this.#prefix)) continue;
      const pid = /^(\d{1,9})-\w+$/.exec(name.slice(this.#prefix.length))?.[1];
      if (pid === undefined || (Number(pid) !== process.pid && sendSignal(Number(pid), 0))) continue;
      const stats = await lstat(join(directory, name)).catch(() => null);
      // In a shared directory such as /tmp, the name may be another user's.
      if (stats?.uid === process.geteuid?.() || this.#isInside(directory))
        await rm(join(directory, name), { recursive: true, force: true });
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const path of this.#files.values()) await rm(path, { force: true });
    if (this.#copy !== null) await rm(this.#copy, { recursive: true, force: true });
  }

  /** Creates the file in the nearest directory, to get the same group, default ACL and file system as in place. */
  async #create({ name, nearest, permissions }: StagedFile): Promise<FileHandle> {
    const temporary = `${this.#prefix}${process.pid}-${Math.random().toString(36).slice(2)}`;
    const path = join(this.#folder, nearest, temporary);
    const file = await open(path, "wx", permissions.mode & 0o700);
    this.#files.set(name, path);
    return file;
  }

  async #checkCase(name: string): Promise<void> {
    const folded = name.normalize().toLowerCase();
    const path = this.#files.get(name) ?? "";
    const otherCase = join(dirname(path), basename(path).toUpperCase());
    if (this.#foldedNames.has(folded) && (await lstat(otherCase).catch(() => null)))
      throw argumentError(
        `${name} has the same file name as another key, because the file system ignores case`,
      );
    this.#foldedNames.add(folded);
  }

  /** Prefers the folder's parent, unless that is in a mounted volume, all of which another program may read. */
  async #makePrivateDirectory(): Promise<string> {
    const parent = dirname(this.#folder);
    const [mount = null, ...local] = await Promise.all(
      [parent, "/", tmpdir()].map((path) => mountOf(path).catch(() => null)),
    );
    // A container with a read-only root file system can still write to /dev/shm.
    for (const directory of [...(local.includes(mount) ? [parent] : []), tmpdir(), "/dev/shm"]) {
      if (this.#isInside(directory)) continue;
      await this.removeAbandoned(directory);
      const path = await mkdtemp(join(directory, `${this.#prefix}${process.pid}-`)).catch(() => null);
      if (path !== null) return path;
    }
    throw argumentError("--check-cmd needs a writable directory outside the folder; set TMPDIR to one");
  }

  #isInside(path: string): boolean {
    return join(path, "/").startsWith(join(this.#folder, "/"));
  }
}

/** Identifies the mount of a directory. Only Linux can tell a bind mount from the file system that it shows. */
async function mountOf(path: string): Promise<string> {
  const { dev } = await stat(path);
  if (!hasProc()) return `${dev}`;
  await using directory = await open(path);
  return `${dev} ${/^mnt_id:.*/m.exec(await readFile(`/proc/self/fdinfo/${directory.fd}`, "latin1"))?.[0]}`;
}
