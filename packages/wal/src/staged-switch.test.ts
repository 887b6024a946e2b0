// Tests the lock of a switch. The simulator tests its steps, but has no file descriptors.

import { mkdir, mkdtemp, open, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { pathsOf } from "./data-dir.ts";
import { lockOpenFiles } from "./file-locks.ts";
import { nodeFileSystem } from "./file-system.ts";
import { segmentAt } from "./segment.ts";
import { StagedSwitch } from "./staged-switch.ts";

test.runIf(process.platform === "linux")(
  "a switch and etcd exclude each other through the last segment",
  async () => {
    const directory = await mkdtemp(join(tmpdir(), "kv-switch-"));
    onTestFinished(() => rm(directory, { recursive: true }));
    const paths = pathsOf(directory);
    for (const path of [paths.snap, paths.wal]) await mkdir(path, { recursive: true });
    await writeFile(paths.v3Database, "");
    await using segment = await open(join(paths.wal, segmentAt(0, 0).name), "w+");
    // In another container, the directory's lock does not see etcd's.
    const fileSystem = { ...nodeFileSystem, lockDirectory: async () => ({ release: async () => {} }) };

    const opened = await StagedSwitch.open(paths, fileSystem);
    expect(await lockOpenFiles([segment.fd])).toStrictEqual({ kind: "busy" });
    await opened.close();

    expect(await lockOpenFiles([segment.fd])).toStrictEqual({ kind: "held" });
    await expect(StagedSwitch.open(paths, fileSystem)).rejects.toMatchObject({ code: "E_LOCKED" });
  },
);
