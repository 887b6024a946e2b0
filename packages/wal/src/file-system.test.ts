import { execFileSync } from "node:child_process";
import { constants, readdirSync, readFileSync, statSync } from "node:fs";
import { chmod, mkdtemp, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { nodeFileSystem } from "./file-system.ts";

async function inTemporaryDirectory(run: (directory: string) => Promise<void>): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), "kv-wal-fs-"));
  try {
    await run(directory);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

test("makeDirectory creates parents, uses mode 0700 and is idempotent", async () => {
  await inTemporaryDirectory(async (directory) => {
    const path = join(directory, "a", "b", "c");

    await nodeFileSystem.makeDirectory(path);
    await nodeFileSystem.makeDirectory(path);

    const { mode } = await stat(path);
    expect(mode & 0o777).toBe(0o700);
  });
});

test("makeDirectory tolerates concurrent creation of shared parents", async () => {
  await inTemporaryDirectory(async (directory) => {
    for (let round = 0; round < 5; round++) {
      const paths = Array.from({ length: 40 }, (_, i) => join(directory, `${round}`, "data", `${i}`));

      await Promise.all(paths.map((path) => nodeFileSystem.makeDirectory(path)));
    }
  });
});

test("makeDirectory fails if the path or a parent is a file", async () => {
  await inTemporaryDirectory(async (directory) => {
    const file = join(directory, "file");
    await writeFile(file, "");

    await expect(nodeFileSystem.makeDirectory(file)).rejects.toMatchObject({ code: "EEXIST" });
    await expect(nodeFileSystem.makeDirectory(join(file, "below"))).rejects.toMatchObject({
      code: "ENOTDIR",
    });
  });
});

test.runIf(process.platform === "linux")(
  "makeDirectory does not loop on ENOENT if the parent exists",
  async () => {
    await expect(nodeFileSystem.makeDirectory("/proc/kv-cannot-be-here")).rejects.toMatchObject({
      code: "ENOENT",
    });
    await expect(nodeFileSystem.makeDirectory("/proc/kv-cannot/be-here")).rejects.toMatchObject({
      code: "ENOENT",
    });
  },
);

test.runIf(process.platform === "linux")(
  "syncDirectory tolerates file systems that cannot fsync a directory",
  async () => {
    await expect(nodeFileSystem.syncDirectory("/proc")).resolves.toBeUndefined();
    await expect(nodeFileSystem.syncDirectory("/proc/is-not-there")).rejects.toMatchObject({
      code: "ENOENT",
    });
  },
);

test.runIf(process.platform === "linux")("makeDirectory works in a parent that the user cannot list", () =>
  inTemporaryDirectory(async (parent) => {
    const script = `
      const { nodeFileSystem } = await import(${JSON.stringify(new URL("file-system.ts", import.meta.url))});
      if (process.getuid() === 0) process.setuid(65534);
      await nodeFileSystem.makeDirectory(process.argv[1]);`;
    await chmod(parent, 0o333);
    try {
      const flags = ["--conditions=@kv/source", "--input-type=module"];
      execFileSync(process.execPath, [...flags, "-e", script, join(parent, "new")]);
    } finally {
      await chmod(parent, 0o700);
    }

    expect((await stat(join(parent, "new"))).isDirectory()).toBe(true);
  }),
);

// The tests of power losses simulate the disk, so they assume what this one checks.
test.runIf(process.platform === "linux")(
  "a durable writer opens its file with O_DSYNC, and writes at the given position",
  () =>
    inTemporaryDirectory(async (directory) => {
      const path = join(directory, "segment");
      await writeFile(path, "012345");
      const file = await nodeFileSystem.open(path, "write", 0o600);
      const durable = await file.openDurable!();
      await file.close();

      const flags = openFlagsOf(path);
      await durable.write([Buffer.from("a"), Buffer.from("bc")], 2);
      await durable.close();

      expect(flags.map((one) => one & constants.O_DSYNC)).toEqual([constants.O_DSYNC]);
      expect(await readFile(path, "utf8")).toBe("01abc5");
    }),
);

/** Returns the flags of each descriptor that this process has for `path`. */
function openFlagsOf(path: string): number[] {
  const { dev, ino } = statSync(path);
  return readdirSync("/proc/self/fd").flatMap((fd) => {
    const target = statSync(`/proc/self/fd/${fd}`, { throwIfNoEntry: false });
    if (target?.dev !== dev || target.ino !== ino) return [];
    const [, octal] = /^flags:\s+(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${fd}`, "utf8"))!;
    return Number.parseInt(octal!, 8);
  });
}
