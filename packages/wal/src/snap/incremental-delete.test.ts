// Uses real files, because the behavior of unlinked and hard-linked files depends on the operating system.

import { link, mkdtemp, readdir, readFile, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { EMPTY_CONF_STATE } from "@kv/raft";
import { afterEach, beforeEach, expect, test } from "vitest";
import { nodeFileSystem } from "../file-system.ts";
import type { FileSystem } from "../file-system.ts";
import { readSnapshots } from "./inspect.ts";
import { Snapshotter } from "./snapshotter.ts";

const OLD = { index: 1, term: 1, confState: EMPTY_CONF_STATE };
const NEW = { ...OLD, index: 2 };
const OLD_NAME = "0000000000000001-0000000000000001.snap";
const NEW_NAME = "0000000000000001-0000000000000002.snap";
/** Large enough to be deleted in three steps. */
const STATE = new Uint8Array(9 * 1024 * 1024).fill(7);

let directory: string;
/** The size of the old snapshot after each step. */
let sizes: number[];
let onStep: () => void;
let snapshotter: Snapshotter;

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "removal-"));
  sizes = [];
  onStep = () => {};
  const fileSystem: FileSystem = {
    ...nodeFileSystem,
    async open(path, mode, permissions) {
      const handle = await nodeFileSystem.open(path, mode, permissions);
      const truncate = handle.truncate.bind(handle);
      handle.truncate = async (size) => {
        await truncate(size);
        sizes.push(size);
        onStep();
      };
      return handle;
    },
  };
  snapshotter = new Snapshotter(directory, { fileSystem });
  await snapshotter.save(OLD, STATE);
  await snapshotter.save(NEW, new Uint8Array([1]));
});

afterEach(() => rm(directory, { recursive: true }));

test("renames a large snapshot and deletes it in steps", async () => {
  const seen: Promise<string[]>[] = [];
  onStep = () => void seen.push(readdir(directory));

  expect(await snapshotter.purge({ maxSnapshots: 1, isSlow: true })).toEqual([OLD_NAME]);

  expect(sizes).toHaveLength(2);
  for (const names of await Promise.all(seen)) expect(names).not.toContain(OLD_NAME);
  expect(await readdir(directory)).toEqual([NEW_NAME]);
});

test("stopThrottling takes effect within one step", async () => {
  onStep = () => snapshotter.stopThrottling();

  await snapshotter.purge({ maxSnapshots: 1, isSlow: true });

  expect(sizes).toHaveLength(1);
  expect(await readdir(directory)).toEqual([NEW_NAME]);
});

test("preserves a hard-linked backup", async () => {
  const copy = join(directory, "copy");
  await link(join(directory, OLD_NAME), copy);
  const before = await stat(copy);

  await snapshotter.purge({ maxSnapshots: 1, isSlow: true });

  expect((await stat(copy)).size).toBe(before.size);
  expect((await readdir(directory)).toSorted()).toEqual([NEW_NAME, "copy"]);
});

test("lets a read in progress finish", async () => {
  const chunks: Uint8Array[] = [];
  for await (const chunk of snapshotter.source(OLD, STATE.length).read()) {
    if (chunks.length === 0) await snapshotter.purge({ maxSnapshots: 1, isSlow: true });
    chunks.push(chunk);
  }

  expect(Buffer.concat(chunks).equals(STATE)).toBe(true);
  expect(await readdir(directory)).toEqual([NEW_NAME]);
});

test("readSnapshots does not report a concurrently deleted file as corrupt", async () => {
  const fileSystem: FileSystem = {
    ...nodeFileSystem,
    async open(path, mode, permissions) {
      const handle = await nodeFileSystem.open(path, mode, permissions);
      if (path.endsWith(OLD_NAME)) await snapshotter.purge({ maxSnapshots: 1, isSlow: true });
      return handle;
    },
  };
  const found = [];

  for await (const { name, reason } of readSnapshots(directory, fileSystem)) found.push({ name, reason });

  expect(found).toEqual([{ name: NEW_NAME, reason: null }]);
});

test("readSnapshots does not treat an inaccessible file as deleted", async () => {
  const denied = Object.assign(new Error("permission denied"), { code: "EACCES" });
  const fileSystem: FileSystem = { ...nodeFileSystem, status: () => Promise.reject(denied) };

  await expect(readSnapshots(directory, fileSystem).next()).rejects.toMatchObject({ code: "E_IO" });
});

test("load removes a partially deleted file", async () => {
  const found: Promise<unknown>[] = [];
  onStep = () => {
    // Simulate another process that starts in the middle of the deletion.
    if (found.length === 0) found.push(new Snapshotter(directory, { fileSystem: nodeFileSystem }).load());
  };

  await snapshotter.purge({ maxSnapshots: 1, isSlow: true }).catch(() => undefined);
  expect(await Promise.all(found)).toMatchObject([{ meta: { index: 2 } }]);

  expect(await readdir(directory)).toEqual([NEW_NAME]);
  expect(await readFile(join(directory, NEW_NAME))).not.toHaveLength(0);
});
