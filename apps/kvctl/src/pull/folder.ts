// Updates the target folder of `pull`: check, stage, rename, reload.
//
// Files are renamed one by one. With a swapped directory symlink, Traefik 3.7 missed three of four updates. The
// manifest is written before the first rename, so the next run completes an update that a crash has interrupted.

import { realpath, rmdir, unlink } from "node:fs/promises";
import { dirname, join } from "node:path";
import { nodeFileSystem } from "@kv/wal";
import { forEachConcurrently } from "../dump/bulk.ts";
import { codeOf } from "../errors/kvctl-error.ts";
import { parentsOf } from "../tree/key-path.ts";
import { onOneLine } from "../io/escape.ts";
import { nameSome } from "../io/pluralize.ts";
import { MANIFEST_NAME, readManifest } from "./manifest.ts";
import type { Manifest } from "./manifest.ts";
import { makeDirectory, permissionsOf } from "./permissions.ts";
import type { Permissions } from "./permissions.ts";
import { find, planUpdate } from "./plan.ts";
import type { Plan } from "./plan.ts";
import { CONCURRENT_FILES, Staging } from "./staging.ts";

/** Runs a command for the files in `path`, and rejects if it fails. */
export type Hook = (path: string, etcdIndex: number) => Promise<void>;

export interface FolderOptions {
  /** The directory in kv. */
  readonly directory: string;
  /** The mode applies to every file, and the owner to new ones. */
  readonly permissions: Permissions;
  readonly check: Hook | null;
  readonly reload: Hook | null;
  readonly warn: (message: string) => void;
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
    await makeDirectory(path, options.permissions);
    const folder = new Folder(await realpath(path), options);
    await folder.manifest();
    return folder;
  }

  manifest(): Promise<Manifest> {
    return readManifest(this.#path, this.#options.directory);
  }

  /** Makes the folder match `wanted`. Returns null if it already does. If the check fails, no file changes. */
  async update(wanted: ReadonlyMap<string, Buffer>, etcdIndex: number): Promise<Plan | null> {
    const { directory, permissions, check, reload, warn } = this.#options;
    await makeDirectory(this.#path, permissions);
    const previous = await this.manifest();
    const owned = new Set(previous.files);
    const plan = planUpdate(this.#path, wanted, previous, permissions.mode);
    const files = [...wanted.keys()].toSorted();
    if (plan.writes.size + plan.deletions.length === 0 && previous.state !== "installing") {
      if (files.length !== owned.size || !files.every((name) => owned.has(name)))
        await this.#record({ ...previous, files });
      return null;
    }

    await using staging = new Staging(this.#path);
    const planned = plan.files.map(({ name, content, found }) => ({
      name,
      content,
      nearest: dirname(found.name),
      // The group bits are the mask of an ACL, which has no effect without them.
      mayHaveAcl:
        found.name === name &&
        found.stats?.isFile() === true &&
        ((permissions.mode ?? found.stats.mode) & 0o070) !== 0,
      permissions: permissionsOf(found.name === name ? found.stats : null, permissions),
    }));
    const written = planned.filter(({ name }) => plan.writes.has(name));
    for (const name of new Set(["..", ".", ...written.map(({ nearest }) => nearest), ...plan.removals]))
      await staging.removeAbandoned(join(this.#path, name));
    await check?.(await staging.copyOutside(planned), etcdIndex);
    const areAclsKept = await staging.write(written);
    // An ACL can grant only what the group bits allow, which matters if they exceed the bits of all users.
    const isAffected = written.some(
      ({ mayHaveAcl, permissions: { mode } }) => mayHaveAcl && ((mode >> 3) & ~mode & 0o7) !== 0,
    );
    if (!areAclsKept && isAffected) warn("the replaced files lose any ACL, because GNU ls is not available");
    if (staging.ownerChanges.length > 0) {
      const names = nameSome(staging.ownerChanges.toSorted().map(onOneLine));
      warn(`cannot keep the owner or group of ${names}; the previous owner still has read permission`);
    }

    const created = [...new Set([...previous.created, ...plan.creations])];
    const both = [...new Set([...owned, ...files])];
    await this.#record({ ...previous, etcdIndex, state: "installing", files: both, created });
    await this.#install(staging, plan);
    const needed = new Set(files.flatMap(parentsOf));
    await this.#record({
      directory,
      etcdIndex,
      state: reload === null && previous.state === "done" ? "done" : "reloading",
      files,
      created: created.filter((name) => needed.has(name)),
      unrecorded: previous.unrecorded.filter((name) => !plan.removals.includes(name)),
    });
    return plan;
  }

  /** Runs the reload command unless it has succeeded since the last update, in this process or an earlier one. */
  async maybeReload(): Promise<void> {
    const { reload } = this.#options;
    const manifest = await this.manifest();
    if (reload === null || manifest.state !== "reloading") return;
    await reload(this.#path, manifest.etcdIndex);
    await this.#record({ ...manifest, state: "done" });
  }

  async #install(staging: Staging, { writes, creations, deletions, removals }: Plan): Promise<void> {
    const directories = new Set([...writes].flatMap(parentsOf));
    // Delete last, because an old file may refer to another. Only a path that a write needs is cleared first.
    const cleared = new Set([...writes, ...directories].map((name) => name.toLowerCase()));
    const isObstacle = (name: string): boolean =>
      cleared.has(name.toLowerCase()) || parentsOf(name).some((parent) => writes.has(parent));
    const isOther = (name: string): boolean => !isObstacle(name);
    await this.#delete(deletions.filter(isObstacle), removals.filter(isObstacle));
    for (const name of creations) await makeDirectory(join(this.#path, name), this.#options.permissions);
    for (const name of writes) await staging.install(name);
    await this.#syncDirectories([...directories, "."]);
    await this.#delete(deletions.filter(isOther), removals.filter(isOther));
  }

  /** Deletes files, and then each of `directories` that is empty. */
  async #delete(files: readonly string[], directories: readonly string[]): Promise<void> {
    const changed = new Set([...files, ...directories].map((name) => dirname(name)));
    for (const name of files) await unlink(join(this.#path, name));
    for (const name of directories) {
      try {
        await rmdir(join(this.#path, name));
        changed.delete(name);
      } catch (error) {
        if (codeOf(error) !== "ENOTEMPTY") throw error;
      }
    }
    await this.#syncDirectories([...changed]);
  }

  #syncDirectories(names: readonly string[]): Promise<void> {
    return forEachConcurrently(names, CONCURRENT_FILES, (name) =>
      nodeFileSystem.syncDirectory(join(this.#path, name)),
    );
  }

  async #record(manifest: Manifest): Promise<void> {
    const { stats } = find(this.#path, MANIFEST_NAME);
    const { mode, ...owner } = permissionsOf(stats, { mode: this.#options.permissions.mode });
    const permissions = { ...owner, mode: mode & 0o644 };
    const content = Buffer.from(`${JSON.stringify(manifest, null, 2)}\n`);
    await using staging = new Staging(this.#path);
    await staging.write([{ name: MANIFEST_NAME, content, nearest: ".", permissions }]);
    await staging.install(MANIFEST_NAME);
    await nodeFileSystem.syncDirectory(this.#path);
  }
}
