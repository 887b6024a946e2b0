// Updates the target folder of `pull`: stage, check, rename, reload.
//
// Files are renamed one by one. With a swapped directory symlink, Traefik 3.7 missed three of four updates. The
// manifest is written before the first rename, so the next run completes an update that a crash has interrupted.

import { chmod, mkdir, open, realpath, rename, rmdir, stat, unlink } from "node:fs/promises";
import { join } from "node:path";
import { codeOf } from "../errors/kvctl-error.ts";
import { MANIFEST_NAME, readManifest } from "./manifest.ts";
import type { Manifest } from "./manifest.ts";
import { parentsOf, planUpdate } from "./plan.ts";
import type { Plan } from "./plan.ts";
import { Staging } from "./staging.ts";

/** Runs a command for the files in `path`, and rejects if it fails. */
export type Hook = (path: string, etcdIndex: number) => Promise<void>;

export interface FolderOptions {
  /** The directory in kv. */
  readonly directory: string;
  readonly mode: number;
  readonly check: Hook | null;
  readonly reload: Hook | null;
}

/** A folder of files that mirror keys. Calls must not overlap. */
export class Folder {
  readonly #path: string;
  readonly #options: FolderOptions;

  private constructor(path: string, options: FolderOptions) {
    this.#path = path;
    this.#options = options;
  }

  /** Creates the folder if necessary, and validates its manifest. */
  static async open(path: string, options: FolderOptions): Promise<Folder> {
    await makeDirectory(path, options.mode);
    const folder = new Folder(await realpath(path), options);
    await folder.manifest();
    return folder;
  }

  manifest(): Promise<Manifest> {
    return readManifest(this.#path, this.#options.directory);
  }

  /** Makes the folder match `wanted`. Returns null if it already does. If the check fails, no file changes. */
  async update(wanted: ReadonlyMap<string, Buffer>, etcdIndex: number): Promise<Plan | null> {
    const { directory, mode, check, reload } = this.#options;
    await makeDirectory(this.#path, mode);
    const previous = await this.manifest();
    const owned = new Set(previous.files);
    const plan = await planUpdate(this.#path, wanted, owned, mode);
    const files = [...wanted.keys()].toSorted();
    const isChanged = plan.writes.size + plan.deletions.length > 0 || previous.state === "installing";
    if (!isChanged && files.length === owned.size && files.every((name) => owned.has(name))) return null;

    await using staging = await Staging.create(this.#path);
    if (!isChanged) {
      await this.#record(staging, { ...previous, files });
      return null;
    }
    for (const [name, content] of wanted) {
      const isWritten = plan.writes.has(name);
      if (isWritten || check !== null) await staging.write(name, content, { mode, fsync: isWritten });
    }
    await check?.(staging.path, etcdIndex);
    const both = [...new Set([...owned, ...files])];
    await this.#record(staging, { directory, etcdIndex, state: "installing", files: both });
    await this.#install(staging, plan);
    const state = reload === null && previous.state === "done" ? "done" : "reloading";
    await this.#record(staging, { directory, etcdIndex, state, files });
    return plan;
  }

  /** Runs the reload command unless it has succeeded since the last update, in this process or an earlier one. */
  async maybeReload(): Promise<void> {
    const { reload } = this.#options;
    const manifest = await this.manifest();
    if (reload === null || manifest.state !== "reloading") return;
    await reload(this.#path, manifest.etcdIndex);
    await using staging = await Staging.create(this.#path);
    await this.#record(staging, { ...manifest, state: "done" });
  }

  async #install(staging: Staging, { writes, deletions }: Plan): Promise<void> {
    const directories = new Set([...writes].flatMap(parentsOf));
    // Delete last, because an old file may refer to another. Only a path that a write needs is cleared first.
    const cleared = new Set([...writes, ...directories].map((name) => name.toLowerCase()));
    const isObstacle = (name: string): boolean =>
      cleared.has(name.toLowerCase()) || parentsOf(name).some((parent) => writes.has(parent));
    for (const name of deletions) if (isObstacle(name)) await this.#delete(name);
    for (const name of directories) await makeDirectory(join(this.#path, name), this.#options.mode);
    for (const name of writes) await rename(join(staging.path, name), join(this.#path, name));
    for (const name of [...directories, "."]) await fsyncDirectory(join(this.#path, name));
    for (const name of deletions) if (!isObstacle(name)) await this.#delete(name);
  }

  /** Deletes a file, and the directories that this empties. */
  async #delete(name: string): Promise<void> {
    await unlink(join(this.#path, name));
    for (const parent of parentsOf(name).toReversed()) {
      try {
        await rmdir(join(this.#path, parent));
      } catch (error) {
        if (codeOf(error) !== "ENOTEMPTY") throw error;
        return fsyncDirectory(join(this.#path, parent));
      }
    }
  }

  async #record(staging: Staging, manifest: Manifest): Promise<void> {
    const content = Buffer.from(`${JSON.stringify(manifest, null, 2)}\n`);
    await staging.write(MANIFEST_NAME, content, { mode: this.#options.mode & 0o644, fsync: true });
    await rename(join(staging.path, MANIFEST_NAME), join(this.#path, MANIFEST_NAME));
    await fsyncDirectory(this.#path);
  }
}

/** Creates a missing directory, which every user who may read the files can list. */
async function makeDirectory(path: string, fileMode: number): Promise<void> {
  const readers = fileMode & 0o044;
  const mode = 0o700 | readers | (readers >> 2);
  if ((await mkdir(path, { recursive: true, mode })) === undefined) return;
  // Override the umask, but keep an inherited setgid bit.
  await chmod(path, (await stat(path)).mode | mode);
}

async function fsyncDirectory(path: string): Promise<void> {
  await using directory = await open(path);
  await directory.sync();
}
