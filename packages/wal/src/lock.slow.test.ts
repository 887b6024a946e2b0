import { spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import * as net from "node:net";
import * as os from "node:os";
import * as path from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { nodeFileSystem } from "./file-system.ts";
import { lockDirectory, lockWithFile } from "./lock.ts";

let directory = "";
let children: ChildProcess[] = [];

beforeEach(() => {
  directory = fs.mkdtempSync(path.join(os.tmpdir(), "kv-lock-"));
});

afterEach(() => {
  for (const child of children) child.kill("SIGKILL");
  children = [];
  fs.rmSync(directory, { recursive: true });
});

/** Spawns a process that holds the lock until it is killed. */
async function holderIn(lockCall: string): Promise<ChildProcess> {
  const lockModule = JSON.stringify(path.join(import.meta.dirname, "lock.ts"));
  const fileSystemModule = JSON.stringify(path.join(import.meta.dirname, "file-system.ts"));
  const program = `
    import { lockDirectory, lockWithFile } from ${lockModule};
    import { nodeFileSystem } from ${fileSystemModule};
    await ${lockCall};
    process.stdout.write("locked");
    setInterval(() => {}, 1 << 30);`;
  const child = spawn(process.execPath, ["--expose-gc", "--input-type=module", "--eval", program], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  children.push(child);
  await once(child.stdout, "data");
  return child;
}

function unpaddedName(): string {
  const { dev, ino } = fs.statSync(directory, { bigint: true });
  return `kv-directory-${dev.toString(16)}-${ino.toString(16)}`;
}

describe.runIf(process.platform === "linux")("lockDirectory", () => {
  test("can lock a data directory whose member subdirectory is locked", async () => {
    fs.mkdirSync(path.join(directory, "member"));
    const member = await lockDirectory(path.join(directory, "member"), nodeFileSystem);

    const log = await lockDirectory(directory, nodeFileSystem);

    await expect(lockDirectory(directory, nodeFileSystem)).rejects.toMatchObject({ code: "E_LOCKED" });
    await log.release();
    await member.release();
  });

  test("fails while another process holds the lock, and succeeds after SIGKILL", async () => {
    const holder = await holderIn(`lockDirectory(${JSON.stringify(directory)}, nodeFileSystem)`);

    await expect(lockDirectory(directory, nodeFileSystem)).rejects.toMatchObject({
      code: "E_LOCKED",
      message: "file already locked",
    });
    holder.kill("SIGKILL");
    await once(holder, "exit");

    const lock = await lockDirectory(directory, nodeFileSystem);
    await lock.release();
  });

  test("does not crash the process if an unreleased lock is garbage-collected", async () => {
    const holder = await holderIn(`lockDirectory(${JSON.stringify(directory)}, nodeFileSystem);
      const { setImmediate: turn } = await import("node:timers/promises");
      for (let i = 0; i < 5; i++, await turn()) globalThis.gc();
      void 0`);

    holder.kill("SIGTERM");

    expect(await once(holder, "exit")).toEqual([null, "SIGTERM"]);
  });

  test("locks the directory under any path", async () => {
    const lock = await lockDirectory(directory, nodeFileSystem);
    const other = path.join(directory, "link");
    fs.symlinkSync(directory, other);

    await expect(lockDirectory(other, nodeFileSystem)).rejects.toMatchObject({ code: "E_LOCKED" });

    await lock.release();
    await lock.release();
    await (await lockDirectory(other, nodeFileSystem)).release();
  });

  test("fails while a file in the directory has an flock, as under etcd", async () => {
    const segment = path.join(directory, "0.wal");
    fs.writeFileSync(segment, "");
    const etcd = spawn("flock", [segment, "sh", "-c", "echo locked; exec cat"], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    children.push(etcd);
    await once(etcd.stdout, "data");

    await expect(lockDirectory(directory, nodeFileSystem)).rejects.toMatchObject({ code: "E_LOCKED" });

    etcd.stdin.end();
    await once(etcd, "exit");
    await (await lockDirectory(directory, nodeFileSystem)).release();
  });

  test("uses a socket name that all Node.js versions pass to the kernel unchanged", async () => {
    const lock = await lockDirectory(directory, nodeFileSystem);
    const inode = fs.statSync(directory, { bigint: true }).ino.toString(16);
    const names = fs.readFileSync("/proc/net/unix", "latin1").match(/@kv-directory-.*/g) ?? [];
    await lock.release();

    // Some versions pad a shorter name with zeros, and others reject zeros. The kernel prints them as @.
    const own = names.filter((name) => name.split(/[-@]+/)[4] === inode && name.endsWith("-"));
    expect(own.map((name) => name.length)).toStrictEqual([108]);
    expect(own[0]?.lastIndexOf("@")).toBe(0);
  });

  test("excludes a release that binds the unpadded name, in both start orders", async () => {
    const previousRelease = net.createServer().listen(`\0${unpaddedName()}`);
    await once(previousRelease, "listening");
    await expect(lockDirectory(directory, nodeFileSystem)).rejects.toMatchObject({ code: "E_LOCKED" });
    await once(previousRelease.close(), "close");

    const lock = await lockDirectory(directory, nodeFileSystem);
    const listening = once(previousRelease.listen(`\0${unpaddedName()}`), "listening");
    await expect(listening).rejects.toMatchObject({ code: "EADDRINUSE" });
    await lock.release();
  });

  test.each([0, 108])(
    "detects the unpadded name if another Node.js zero-filled it to %i bytes",
    async (size) => {
      const program = `use Socket; $| = 1; socket(my $s, AF_UNIX, SOCK_STREAM, 0) or die $!;
      my $name = "\\0$ARGV[0]"; $name .= "\\0" while length $name < $ARGV[1];
      bind($s, pack("S", AF_UNIX) . $name) or die $!; listen($s, 1); print "locked"; <STDIN>`;
      const holder = spawn("perl", ["-e", program, unpaddedName(), String(size)], {
        stdio: ["pipe", "pipe", "inherit"],
      });
      children.push(holder);
      await once(holder.stdout, "data");

      await expect(lockDirectory(directory, nodeFileSystem)).rejects.toMatchObject({ code: "E_LOCKED" });
    },
  );

  test("fails for a missing directory", async () => {
    await expect(lockDirectory(path.join(directory, "none"), nodeFileSystem)).rejects.toMatchObject({
      code: "E_IO",
    });
  });
});

describe("lockWithFile", () => {
  test("fails while the owner is alive and takes over after it is killed", async () => {
    const file = path.join(directory, ".kv.lock");
    const holder = await holderIn(`lockWithFile(${JSON.stringify(file)})`);

    await expect(lockWithFile(file)).rejects.toMatchObject({ code: "E_LOCKED" });
    holder.kill("SIGKILL");
    await once(holder, "exit");
    expect(fs.existsSync(file)).toBe(true);

    const lock = await lockWithFile(file);
    expect(fs.readFileSync(file, "utf8")).toBe(`${process.pid}\n`);
    await lock.release();
    expect(fs.existsSync(file)).toBe(false);
  });

  test("respects a lock file without a PID", async () => {
    const file = path.join(directory, ".kv.lock");
    fs.writeFileSync(file, "");

    await expect(lockWithFile(file)).rejects.toMatchObject({
      code: "E_LOCKED",
      message: expect.stringContaining(file),
    });
  });
});
