// A private directory in which `pull` prepares files before it renames them into the target folder.

import { mkdir, mkdtemp, open, readdir, rename, rm } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { codeOf } from "../errors/kvctl-error.ts";
import { sendSignal } from "../process/session.ts";
import { MANIFEST_NAME } from "./manifest.ts";

export class Staging implements AsyncDisposable {
  readonly path: string;

  private constructor(path: string) {
    this.path = path;
  }

  /**
   * Creates the directory alongside `folder`, where a program that watches the folder does not see it. If the
   * parent is read-only or the folder is a mount point, creates it inside.
   */
  static async create(folder: string): Promise<Staging> {
    const prefix = `.${basename(folder)}${MANIFEST_NAME}-`;
    await removeAbandoned(folder, prefix);
    const inside = await mkdtemp(join(folder, `${prefix}${process.pid}-`));
    const sibling = join(dirname(folder), basename(inside));
    try {
      await removeAbandoned(dirname(folder), prefix);
      await rename(inside, sibling);
      return new Staging(sibling);
    } catch (error) {
      if (!["EXDEV", "EACCES", "EPERM", "EROFS"].includes(String(codeOf(error)))) throw error;
      return new Staging(inside);
    }
  }

  /** Creates a file. It fails if two names collide, as on a file system that ignores case. */
  async write(
    name: string,
    content: Buffer,
    { mode, fsync }: { mode: number; fsync: boolean },
  ): Promise<void> {
    const path = join(this.path, name);
    if (name.includes("/")) await mkdir(dirname(path), { recursive: true });
    await using file = await open(path, "wx", mode);
    await file.writeFile(content);
    await file.chmod(mode); // regardless of the umask
    if (fsync) await file.sync();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await rm(this.path, { recursive: true, force: true });
  }
}

/** Deletes the staging directories of killed runs. A restarted container has the same PID again. */
async function removeAbandoned(parent: string, prefix: string): Promise<void> {
  for (const name of await readdir(parent)) {
    const pid = name.startsWith(prefix)
      ? /^(\d{1,9})-\w{6}$/.exec(name.slice(prefix.length))?.[1]
      : undefined;
    if (pid !== undefined && (Number(pid) === process.pid || !sendSignal(Number(pid), 0)))
      await rm(join(parent, name), { recursive: true, force: true });
  }
}
