// Checks that system errors, such as a full disk or missing permissions, are never reported as corruption.

import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { runInNewContext } from "node:vm";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { nodeFileSystem } from "./file-system.ts";
import { isMissing, systemErrorIn } from "./system-error.ts";
import {
  BEGINNING,
  createLog,
  entriesOf,
  entryOf,
  FIRST_SEGMENT_NAME,
  METADATA,
  reopen,
  stateOf,
  WAL_DIR,
} from "../test/support/log.ts";
import { SimulatedDisk, systemError } from "../test/support/simulated-disk.ts";
import { Snapshotter } from "./snap/snapshotter.ts";
import { Wal } from "./wal.ts";

const NOT_CORRUPTION = /^E_(IO|FAILED)$/;

describe("while opening, reading or repairing a WAL", () => {
  test.each(["ENOSPC", "EDQUOT", "EACCES", "EPERM", "EROFS", "EIO", "EMFILE"])(
    "%s is reported as a system error and leaves the WAL intact",
    async (code) => {
      for (const operation of [
        "list",
        "open",
        "read",
        "write",
        "datasync",
        "rename",
        "syncDirectory",
      ] as const) {
        const disk = new SimulatedDisk();
        const wal = await createLog(disk);
        await wal.save(stateOf(3), entriesOf(1, 3), true);
        const segment = `${WAL_DIR}/${FIRST_SEGMENT_NAME}`;
        disk.overwrite(segment, Buffer.concat([disk.content(segment), Buffer.alloc(7)]));
        disk.beforeOperation = (attempted, file) => {
          if (attempted === operation) throw systemError(code, file);
        };

        await expect(reopen(disk), operation).rejects.toMatchObject({
          code: expect.stringMatching(NOT_CORRUPTION),
          systemCode: code,
          message: expect.stringContaining(code),
        });

        disk.beforeOperation = () => {};
        expect((await reopen(disk)).entries).toEqual(entriesOf(1, 3));
      }
    },
  );

  test("a short write is continued to surface the system error", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    let isFull = false;
    disk.acceptedBytes = (length) => {
      if (isFull) throw systemError("ENOSPC", WAL_DIR);
      isFull = true;
      return length - 10;
    };

    await expect(wal.save(stateOf(1), [entryOf(1)], true)).rejects.toMatchObject({ systemCode: "ENOSPC" });
  });

  test("corruption has no systemCode", async () => {
    const disk = new SimulatedDisk();
    await (await createLog(disk)).close();
    disk.overwrite(`${WAL_DIR}/${FIRST_SEGMENT_NAME}`, Buffer.alloc(100, 7));

    await expect(reopen(disk)).rejects.toMatchObject({ code: "E_DAMAGED", systemCode: null });
  });
});

describe("on a real disk", () => {
  let directory = "";
  const options = { fileSystem: nodeFileSystem };
  const segmentPath = (): string => path.join(directory, "wal", FIRST_SEGMENT_NAME);

  beforeEach(async () => {
    directory = fs.mkdtempSync(path.join(os.tmpdir(), "kv-system-errors-"));
    const wal = await Wal.create(path.join(directory, "wal"), { ...options, metadata: METADATA });
    await wal.save(stateOf(1), [entryOf(1)], true);
    await wal.close();
  });

  afterEach(() => fs.rmSync(directory, { recursive: true }));

  test.each<[string, string, () => void]>([
    ["a directory that is a file", "ENOTDIR", () => fs.writeFileSync(path.join(directory, "wal"), "")],
    ["a segment that is a directory", "EISDIR", () => fs.mkdirSync(segmentPath(), { recursive: true })],
    [
      "a segment that is a link to a disk that is not mounted",
      "ENOENT",
      () => {
        fs.mkdirSync(path.join(directory, "wal"));
        fs.symlinkSync("/nowhere/at/all", segmentPath());
      },
    ],
  ])("%s is reported as E_IO", async (_, code, lay) => {
    fs.rmSync(path.join(directory, "wal"), { recursive: true });
    lay();

    await expect(Wal.open(path.join(directory, "wal"), { ...options, at: BEGINNING })).rejects.toMatchObject({
      code: "E_IO",
      systemCode: code,
    });
  });

  test("does not create a WAL at a dangling symlink", async () => {
    const link = path.join(directory, "link");
    fs.symlinkSync("/nowhere/at/all", link);

    await expect(Wal.create(link, { ...options, metadata: METADATA })).rejects.toMatchObject({
      code: "E_FAILED",
      systemCode: "ENOENT",
      message: expect.stringContaining(`${link} is a symbolic link`),
    });
  });

  test("fails if the snapshot directory is a file", async () => {
    const snapshots = path.join(directory, "snap");
    fs.writeFileSync(snapshots, "");

    await expect(new Snapshotter(snapshots, options).load()).rejects.toMatchObject({ systemCode: "ENOTDIR" });
  });

  test("replaces leftover .tmp and .broken symlinks instead of writing through them", async () => {
    const precious = path.join(directory, "precious");
    fs.writeFileSync(precious, "unrelated data");
    for (const suffix of [".tmp", ".broken"]) fs.symlinkSync(precious, segmentPath() + suffix);
    fs.symlinkSync(precious, path.join(directory, "wal/0.tmp"));
    fs.appendFileSync(segmentPath(), Buffer.alloc(7));

    const wal = await Wal.open(path.join(directory, "wal"), { ...options, at: BEGINNING });
    expect((await wal.readAll()).entries).toEqual([entryOf(1)]);
    await wal.close();

    expect(fs.readFileSync(precious, "utf8")).toBe("unrelated data");
  });
});

// Under Jest, errors from Node's built-in modules come from another realm.
test("recognizes an error from another realm", () => {
  const missing: unknown = runInNewContext('Object.assign(new Error("no such file"), { code: "ENOENT" })');

  expect(isMissing(missing)).toBe(true);
  expect(systemErrorIn(new Error("cannot list", { cause: missing }))).toBe(missing);
});
