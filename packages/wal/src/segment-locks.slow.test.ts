// Uses real processes to check that an open WAL excludes etcd 2, etcd 3 and servers in other containers.

import { execFileSync, spawn, spawnSync } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { nodeFileSystem } from "./file-system.ts";
import type { FileHandle, FileSystem } from "./file-system.ts";
import { BEGINNING, entryOf, METADATA, stateOf } from "../test/support/log.ts";
import { Wal } from "./wal.ts";
import { hasPrerequisite } from "../../../testing/support/prerequisites.mjs";

let directory = "";
let children: ChildProcess[] = [];

beforeEach(() => {
  directory = fs.mkdtempSync(path.join(os.tmpdir(), "kv-segments-"));
});

afterEach(() => {
  for (const child of children) child.kill("SIGKILL");
  children = [];
  fs.rmSync(directory, { recursive: true });
});

const FCNTL = `open(my $f, "+<", $ARGV[0]); my $l = pack("s s x4 q q i x4", 1, 0, 0, 0, 0); exit(fcntl($f, 37, $l) ? 0 : 1)`;

/** Returns the files that another process can lock with flock (etcd 2) or fcntl (etcd 3). */
function lockable(names: readonly string[]): string[] {
  return names.filter((name) => {
    const file = path.join(directory, name);
    const flock = spawnSync("flock", ["-xn", file, "true"]).status;
    return flock === 0 || spawnSync("perl", ["-e", FCNTL, file]).status === 0;
  });
}

function segments(): string[] {
  return fs.readdirSync(directory).filter((name) => name.endsWith(".wal"));
}

describe.runIf(process.platform === "linux")("segments", () => {
  test("stay locked across cuts, rewrites and purges", { timeout: 60_000 }, async () => {
    const options = { fileSystem: nodeFileSystem, segmentSizeBytes: 300 };
    const wal = await Wal.create(directory, { ...options, metadata: METADATA });
    // Create more segments than one batch of blank files covers.
    for (let index = 1; index <= 7; index++) await wal.save(stateOf(index), [entryOf(index, 1, 300)], true);
    expect(segments().length).toBe(8);
    expect(lockable(segments())).toEqual([]);

    await wal.saveSnapshotRecord({ index: 7, term: 1 });
    await wal.release(7);
    await wal.purge({ maxSegments: 2 });
    expect(lockable(segments())).toEqual([]);
    await wal.close();
    expect(lockable(segments())).toEqual(segments());
    expect(fs.readdirSync(directory)).toEqual(segments());

    // Without the clean-shutdown marker, the last segment is rewritten to a new file, which must also be
    // locked.
    const last = path.join(directory, segments().at(-1)!);
    fs.appendFileSync(last, "torn");
    const again = await Wal.open(directory, { ...options, at: { index: 7, term: 1 } });
    await again.readAll();
    expect(lockable(segments().slice(-2))).toEqual([]);
    await again.close();
  });

  test("are still created if the blank files were deleted", async () => {
    const options = { fileSystem: nodeFileSystem, segmentSizeBytes: 300 };
    const wal = await Wal.create(directory, { ...options, metadata: METADATA });
    const blanks = fs.readdirSync(directory).filter((name) => name.endsWith(".tmp"));
    for (const name of blanks) fs.rmSync(path.join(directory, name));

    for (let index = 1; index <= 6; index++) await wal.save(stateOf(index), [entryOf(index, 1, 300)], true);
    await wal.close();

    expect(blanks.length).toBeGreaterThan(0);
    const again = await Wal.open(directory, { ...options, at: BEGINNING });
    expect((await again.readAll()).entries).toHaveLength(6);
    await again.close();
  });

  test("are not created if the WAL was replaced by a copy", async () => {
    const options = { fileSystem: nodeFileSystem, segmentSizeBytes: 300 };
    const wal = await Wal.create(directory, { ...options, metadata: METADATA });
    const [first = ""] = segments();
    const copy = fs.readFileSync(path.join(directory, first));
    await wal.save(stateOf(1), [entryOf(1)], true);
    for (const name of fs.readdirSync(directory)) fs.rmSync(path.join(directory, name));
    fs.writeFileSync(path.join(directory, first), copy);

    await expect(wal.save(stateOf(2), [entryOf(2, 1, 300)], true)).rejects.toMatchObject({
      code: "E_FAILED",
    });
    await wal.close();

    expect(fs.readdirSync(directory)).toEqual([first]);
  });

  test("stay locked if new blank files cannot be locked", async () => {
    const warn = vi.fn();
    const options = { fileSystem: nodeFileSystem, segmentSizeBytes: 300, logger: { warn } };
    const wal = await Wal.create(directory, { ...options, metadata: METADATA });
    const [first = ""] = segments();

    vi.stubEnv("PATH", directory);
    for (let index = 1; index <= 6; index++) await wal.save(stateOf(index), [entryOf(index, 1, 300)], true);
    vi.unstubAllEnvs();

    expect(warn).toHaveBeenCalled();
    expect(lockable([first])).toEqual([]);
    await wal.close();
  });

  test("locked by another process fail the open without changing files", async () => {
    await (await Wal.create(directory, { fileSystem: nodeFileSystem, metadata: METADATA })).close();
    const before = fs.readdirSync(directory);
    const holder = spawn("flock", [path.join(directory, before[0]!), "sh", "-c", "echo locked; exec cat"]);
    children.push(holder);
    await once(holder.stdout, "data");

    const opening = Wal.open(directory, { fileSystem: nodeFileSystem, at: BEGINNING });

    await expect(opening).rejects.toMatchObject({ code: "E_LOCKED" });
    expect(fs.readdirSync(directory)).toEqual(before);
  });
});

/** Simulates SMB's mandatory locks, which block I/O through every other descriptor (see flock(2)). */
function withLocksForAll(): FileSystem {
  const inUse = new Map<bigint, FileHandle>();
  return {
    ...nodeFileSystem,
    open: async (file, mode, permissions) => {
      const handle = await nodeFileSystem.open(file, mode, permissions);
      const { inode } = (await nodeFileSystem.status(file))!;
      if (!inUse.has(inode)) inUse.set(inode, handle);
      const check = (): void => {
        if (inUse.get(inode) !== handle) throw Object.assign(new Error("EACCES"), { code: "EACCES" });
      };
      return {
        fd: handle.fd!,
        read: async (...words) => (check(), handle.read(...words)),
        writeSync: (...words) => (check(), handle.writeSync(...words)),
        write: async (...words) => (check(), handle.write(...words)),
        truncate: (sizeBytes) => handle.truncate(sizeBytes),
        datasync: () => handle.datasync(),
        datasyncSync: () => handle.datasyncSync(),
        close: () => {
          if (inUse.get(inode) === handle) inUse.delete(inode);
          return handle.close();
        },
      };
    },
  };
}

test("runs without locks on a file system with mandatory locking", async () => {
  const warnings: unknown[] = [];
  const logger = { warn: (_: string, fields: unknown) => void warnings.push(fields) };
  const options = { fileSystem: withLocksForAll(), segmentSizeBytes: 300, logger };
  const wal = await Wal.create(directory, { ...options, metadata: METADATA });
  for (let index = 1; index <= 6; index++) await wal.save(stateOf(index), [entryOf(index, 1, 300)], true);
  await wal.close();

  const again = await Wal.open(directory, { ...options, at: BEGINNING });
  expect((await again.readAll()).entries).toHaveLength(6);
  await again.close();

  if (process.platform !== "linux") return;
  const warning = {
    code: "wal-lock-unavailable",
    unprotectedFrom: "etcd 2 and 3",
    reason: expect.stringContaining("as on SMB"),
  };
  expect(warnings).toEqual([warning, warning]);
});

/** Returns the source of a child process that runs `work` with this package imported. */
function program(work: string): string {
  return `
    import { Wal } from ${JSON.stringify(path.join(import.meta.dirname, "wal.ts"))};
    import { nodeFileSystem } from ${JSON.stringify(path.join(import.meta.dirname, "file-system.ts"))};
    const options = { fileSystem: nodeFileSystem };
    const directory = ${JSON.stringify(directory)};
    ${work}`;
}

/** The unshare flags that create a network namespace, or undefined if this machine does not allow it. */
const OWN_NETWORK = [["-n"], ["-rn"]].find((flags) => spawnSync("unshare", [...flags, "true"]).status === 0);
const hasNamespaces = hasPrerequisite("a network namespace", OWN_NETWORK !== undefined);

describe.runIf(hasNamespaces)("two servers in two network namespaces", () => {
  test(
    "exclude each other, and the second reads all data after the first is killed",
    { timeout: 60_000 },
    async () => {
      const node = ["--input-type=module", "--eval"];
      const first = spawn(
        "unshare",
        [
          ...OWN_NETWORK!,
          process.execPath,
          ...node,
          program(`
          const wal = await Wal.create(directory, { ...options, metadata: { nodeId: "a", clusterId: "c" } });
          const data = new Uint8Array(20).fill(8);
          await wal.save({ term: 1, vote: "1", commit: 1 }, [{ type: 0, term: 1, index: 1, data }], true);
          process.stdout.write("saved");
          setInterval(() => {}, 1 << 30);`),
        ],
        { stdio: ["ignore", "pipe", "inherit"] },
      );
      children.push(first);
      await once(first.stdout, "data");
      const second = program(`
      const wal = await Wal.open(directory, { ...options, at: { index: 0, term: 0 } }).catch((error) => error);
      if (wal instanceof Error) console.log(wal.code);
      else console.log((await wal.readAll()).entries.length);
      process.exit();`);
      const tryIt = (): string =>
        execFileSync("unshare", [...OWN_NETWORK!, process.execPath, ...node, second], {
          encoding: "utf8",
        }).trim();

      expect(tryIt()).toBe("E_LOCKED");
      first.kill("SIGKILL");
      await once(first, "exit");

      expect(tryIt()).toBe("1");
    },
  );
});
