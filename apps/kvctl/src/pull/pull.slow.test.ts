import * as fs from "node:fs";
import { open, rename } from "node:fs/promises";
import type { FileHandle } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startTestServer } from "@kv/client/testing";
import type { TestServer } from "@kv/client/testing";
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { kvctl } from "../../test/support/run-program.ts";

vi.mock(import("node:fs/promises"), async (original) => {
  const actual = await original();
  return { ...actual, rename: vi.fn<typeof rename>(actual.rename) };
});

let server: TestServer;
let root: string;

beforeEach(async () => {
  server = await startTestServer();
  root = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), "kvctl-pull-")));
});

afterEach(async () => {
  vi.mocked(rename).mockReset();
  vi.restoreAllMocks();
  await server.close();
  fs.rmSync(root, { recursive: true });
});

const at = (name: string): string => join(root, "out", name);
const read = (name: string): string => fs.readFileSync(at(name), "latin1");
const inodes = (): number[] => ["", "a", "b"].map((name) => fs.lstatSync(at(name)).ino);
const ownerOf = (name: string): string => `${fs.statSync(at(name)).uid}:${fs.statSync(at(name)).gid}`;
const RELOAD = ["--reload-cmd", 'cd "$KV_DIR" && cat * >>../reloads'];

/** Replaces the directory's keys, and pulls them. */
async function pull(keys: Record<string, string | Uint8Array>, ...flags: string[]): ReturnType<typeof kvctl> {
  const txn = server.client.txn().delete("/app", { recursive: true });
  for (const [name, value] of Object.entries(keys)) txn.set(`/app/${name}`, value);
  await txn.commit();
  return kvctl(["--endpoints", server.url, "pull", "/app", "--to", at(""), ...flags]);
}

function names(): string {
  const all = fs.readdirSync(at(""), { recursive: true, encoding: "utf8" });
  return all
    .filter((name) => name !== ".kvctl-pull")
    .toSorted()
    .join(" ");
}

async function fileHandles(): Promise<FileHandle> {
  await using handle = await open(root);
  return Object.getPrototypeOf(handle);
}

function failRenames(code: string, isFailing: (to: string) => boolean): void {
  vi.mocked(rename).mockImplementation(async (from, to) => {
    if (isFailing(String(to))) throw Object.assign(new Error(code), { code, syscall: "rename" });
    fs.renameSync(from, to);
  });
}

test("writes exact bytes to private files, includes hidden keys, and applies --mode", async () => {
  const keys = { "tls/key": Uint8Array.from({ length: 256 }, (_, n) => n), empty: "", _hidden: "h" };
  const modes = (): number[] => ["tls", "tls/key"].map((name) => fs.statSync(at(name)).mode & 0o777);

  expect(await pull(keys)).toMatchObject({ exitCode: 0 });
  expect(fs.readFileSync(at("tls/key"))).toStrictEqual(Buffer.from(keys["tls/key"]));
  expect([names(), modes()]).toStrictEqual(["_hidden empty tls tls/key", [0o700, 0o600]]);
  await pull(keys, "--mode=0660");
  expect(modes()).toStrictEqual([0o700, 0o660]);
  fs.rmSync(at("tls"), { recursive: true });
  await pull(keys, "--mode=0640");
  expect(modes()).toStrictEqual([0o750, 0o640]);
});

test("renames only changed files into the same directory, and reloads only after a change", async () => {
  await pull({ a: "1", b: "2" }, ...RELOAD);
  const before = inodes();

  await pull({ a: "1", b: "2" }, ...RELOAD);
  await pull({ a: "1", b: "3" }, ...RELOAD);

  expect(inodes().map((inode, n) => inode === before[n])).toStrictEqual([true, true, false]);
  expect(read("../reloads")).toBe("1213");
});

test("checks the whole new state, and keeps the old files if the check fails or hangs", async () => {
  await pull({ a: "1", b: "2", c: "3" });
  const check = 'cd "$KV_DIR"; echo $(cat *) $KV_INDEX >../seen; exit 3';

  const failed = await pull({ a: "1", b: "4" }, "--check-cmd", check, ...RELOAD);
  expect(read("../seen")).toBe(`14 ${(await server.client.keys.get("/app")).etcdIndex}\n`);
  const hung = await pull({ b: "5" }, "--check-cmd", "sleep 600", "--cmd-timeout=10ms", ...RELOAD);

  expect(failed).toMatchObject({ exitCode: 1, stderr: expect.stringContaining("exited with 3") });
  expect(hung).toMatchObject({ exitCode: 1, stderr: expect.stringContaining("timed out") });
  expect([names(), read("b"), fs.readdirSync(root)]).toStrictEqual(["a b c", "2", ["out", "seen"]]);
});

test("the next run retries a failed reload", async () => {
  expect(await pull({ a: "1" }, "--reload-cmd", "false")).toMatchObject({ exitCode: 1 });
  await pull({ a: "1" }, ...RELOAD);
  await pull({ a: "1" }, ...RELOAD);

  expect(read("../reloads")).toBe("1");
});

test("the next run cleans up after an interrupted update, and never reloads a mixed state", async () => {
  await pull({ old: "0" });
  failRenames("EIO", (to) => to === at("b"));
  expect(await pull({ a: "1", b: "2" }, ...RELOAD)).toMatchObject({ exitCode: 1 });
  fs.mkdirSync(at("../.out.kvctl-pull-999999999-abcdef"));
  fs.writeFileSync(at(".out.kvctl-pull-999999999-0123456789"), "");

  await pull({}, ...RELOAD);
  await pull({ c: "3" }, ...RELOAD);

  expect([names(), read("../reloads"), fs.readdirSync(root)]).toStrictEqual(["c", "3", ["out", "reloads"]]);
});

test("a replaced file keeps its mode, also in the check", async () => {
  await pull({ a: "1", b: "1" });
  for (const name of ["a", "b"]) fs.chmodSync(at(name), 0o754);

  const { stderr } = await pull({ a: "2", b: "1" }, "--check-cmd", 'test -x "$KV_DIR/a"');

  expect(stderr).toContain("1 written");
  expect(["a", "b"].map((name) => fs.statSync(at(name)).mode & 0o777)).toStrictEqual([0o754, 0o754]);
});

test("a temporary file is private until it has its owner and group", async () => {
  const modes: number[] = [];
  vi.spyOn(await fileHandles(), "writeFile").mockImplementation(async function (this: FileHandle, content) {
    modes.push((await this.stat()).mode & 0o777);
    fs.writeFileSync(this.fd, content as Buffer);
  });

  await pull({ a: "1" }, "--mode=0644");

  expect([new Set(modes), fs.statSync(at("a")).mode & 0o777]).toStrictEqual([new Set([0o600]), 0o644]);
});

describe.runIf(process.getuid?.() === 0)("as root", () => {
  test("removes only its own user's abandoned copies outside the folder", async () => {
    const [own, foreign] = [".out.kvctl-pull-999999999-own", ".out.kvctl-pull-999999999-foreign"];
    for (const name of [own, foreign]) fs.mkdirSync(join(root, name));
    fs.chownSync(join(root, foreign), 7, 8);

    await pull({ a: "1" });

    expect(fs.readdirSync(root).toSorted()).toStrictEqual([foreign, "out"]);
  });

  test("a replaced file keeps its owner, and --owner applies to new files and directories", async () => {
    await pull({ a: "1" }, "--owner=7:8");
    await pull({ a: "2", "sub/b": "2" }, "--owner=9:root");
    await pull({ a: "3", "sub/b": "3", c: "3" }, "--mode=0640");

    expect(["", "a", "sub", "sub/b", "c"].map(ownerOf)).toStrictEqual(["7:8", "7:8", "9:0", "9:0", "0:0"]);
  });

  test("new files get the group of a setgid subdirectory", async () => {
    fs.mkdirSync(at("sub"), { recursive: true });
    fs.chownSync(at("sub"), 0, 8);
    fs.chmodSync(at("sub"), 0o2750);

    await pull({ "sub/a": "1", "sub/new/b": "1" });

    expect(["sub/a", "sub/new", "sub/new/b"].map(ownerOf)).toStrictEqual(["0:8", "0:8", "0:8"]);
  });

  test.each([
    ["7:8", "6755", "0:0"],
    ["0:8", "600", "0:0"],
    ["1:1", "640", "0:1"], // the user daemon is in the group daemon
    ["7:1", "640", "7:1"],
    ["0:8", "640", "0:8"],
  ])(
    "without permission to change owners, a file of %s with mode %s belongs to %s",
    async (before, mode, after) => {
      await pull({ a: "1" });
      fs.chownSync(at("a"), Number(before[0]), Number(before[2]));
      fs.chmodSync(at("a"), mode);
      vi.spyOn(await fileHandles(), "chown").mockImplementation(async function (this: FileHandle, uid, gid) {
        if (uid > 0 || gid !== 1) throw new Error("EPERM: operation not permitted");
        fs.fchownSync(this.fd, uid, gid);
      });

      const { exitCode, stderr } = await pull({ a: "2" });

      expect([exitCode, read("a")]).toStrictEqual(before === after ? [1, "1"] : [0, "2"]);
      expect(stderr).toContain(before === after ? "cannot give" : "cannot keep the owner or group of a;");
      expect([ownerOf("a"), (fs.statSync(at("a")).mode & 0o7777).toString(8)]).toStrictEqual([
        after,
        mode.slice(-3),
      ]);
      expect(await pull({ a: read("a"), b: "1" }, "--owner=0:8")).toMatchObject({ exitCode: 1 });
    },
  );

  test("changes no file if an owner would lose access", async () => {
    await pull({ a: "1", b: "1" });
    fs.chownSync(at("b"), 7, 8);
    vi.spyOn(await fileHandles(), "chown").mockRejectedValue(new Error("EPERM: operation not permitted"));

    const { exitCode, stderr } = await pull({ a: "2", b: "2" });

    expect([exitCode, names(), read("a"), read("b")]).toStrictEqual([1, "a b", "1", "1"]);
    expect(stderr).toContain(`cannot give ${at("b")} the owner and group 7:8`);
  });
});

test.each(["", "root:", ":root", "no-such-user", "root:no-such-group"])(
  "rejects --owner=%s",
  async (owner) => {
    expect(await pull({ a: "1" }, `--owner=${owner}`)).toMatchObject({
      exitCode: 1,
      stderr: expect.stringContaining("--owner"),
    });
  },
);

test("removes only the directories that it created", async () => {
  fs.mkdirSync(at("prepared"), { recursive: true });
  await pull({ "prepared/new/a": "1" });

  expect((await pull({ prepared: "2" })).stderr).toContain("was not written by kvctl");
  await pull({ b: "2" });
  expect(names()).toBe("b prepared");
});

test("keeps a directory that the user creates after pull has removed its own of that name", async () => {
  await pull({ "sub/a": "1" });
  await pull({ b: "1" });
  fs.mkdirSync(at("sub"));

  await pull({ b: "2" });

  expect(names()).toBe("b sub");
});

test("removes a directory from a manifest of kvctl 1.1 only if a file needs its path", async () => {
  const files = ["a/b/c", "d/e"];
  await pull(Object.fromEntries(files.map((name) => [name, "1"])));
  fs.writeFileSync(
    at(".kvctl-pull"),
    JSON.stringify({ directory: "/app/", etcdIndex: 1, state: "done", files }),
  );

  await pull({ "a/b/c": "2" });
  await pull({ a: "3" });

  expect([names(), read("a")]).toStrictEqual(["a d", "3"]);
});

// /dev/shm is a mounted volume that needs no privileges.
const hasVolume = fs.existsSync("/dev/shm") && fs.statSync("/dev/shm").dev !== fs.statSync(tmpdir()).dev;

test.runIf(hasVolume)("a volume never has unchecked files", async () => {
  const volume = fs.mkdtempSync("/dev/shm/kvctl-pull-");
  onTestFinished(() => fs.rmSync(volume, { recursive: true }));
  fs.symlinkSync(volume, at(""));
  fs.writeFileSync(at("shared"), "s");
  await server.client.keys.set("/app/a", "unchecked");
  const check = `cd "$KV_DIR"; cat a ../shared >${root}/seen; grep -rl unchecked ${volume} >>${root}/seen`;

  await kvctl(["--endpoints", server.url, "pull", "/app", "--to", at("sub"), "--check-cmd", check]);

  expect([fs.readFileSync(join(root, "seen"), "utf8"), names()]).toStrictEqual(["uncheckeds", "shared sub"]);
});

test("pull and backup work on a file system without directory fsync, chmod and chown", async () => {
  const handles = await fileHandles();
  const unsupported = Object.assign(new Error("EINVAL"), { code: "EINVAL" });
  for (const name of ["chmod", "chown"] as const) vi.spyOn(handles, name).mockRejectedValue(unsupported);
  vi.spyOn(handles, "sync").mockImplementation(async function (this: FileHandle) {
    if ((await this.stat()).isDirectory()) throw unsupported;
  });

  await pull({ "a/b": "1", c: "1" });
  expect([(await pull({ c: "2" })).exitCode, names(), read("c")]).toStrictEqual([0, "c", "2"]);
  expect(await kvctl(["--endpoints", server.url, "backup", "--to", root])).toMatchObject({ exitCode: 0 });
});

test("without keys, it keeps the files unless --allow-empty is given, and deletes only its own", async () => {
  expect(await pull({})).toMatchObject({ exitCode: 4 });
  await pull({ "a/own": "1", "b/own": "2" });
  fs.writeFileSync(at("a/foreign"), "");

  expect(await pull({})).toMatchObject({ exitCode: 0, stderr: expect.stringContaining("--allow-empty") });
  expect(names()).toBe("a a/foreign a/own b b/own");
  await pull({}, "--allow-empty");
  expect(names()).toBe("a a/foreign");
});

test("a file and a directory can replace each other", async () => {
  await pull({ a: "1", "b/c/d": "2" });
  await pull({ "a/c/d": "3", b: "4" });

  expect([read("a/c/d"), read("b")]).toStrictEqual(["3", "4"]);
});

test("neither writes nor deletes through a symlink, and overwrites no foreign file", async () => {
  await pull({ "link/a": "1" });
  fs.renameSync(at("link"), at("../elsewhere"));
  fs.symlinkSync("../elsewhere", at("link"));
  fs.writeFileSync(at("foreign"), "mine");

  expect((await pull({ "link/a": "2" })).stderr).toContain("is a symlink");
  expect((await pull({ foreign: "2" })).stderr).toContain("was not written by kvctl");
  expect(await pull({ b: "2" })).toMatchObject({ exitCode: 0 });
  expect([read("../elsewhere/a"), read("foreign")]).toStrictEqual(["1", "mine"]);
});

test.each([".kvctl-pull", ".Git/config", "a\nb", "\udcff", "x".repeat(300), `new/${"x".repeat(300)}`])(
  "rejects name %#",
  async (name) => {
    expect([(await pull({ a: "1", [name]: "2" })).exitCode, names()]).toStrictEqual([1, ""]);
  },
);

test.each([
  [{ directory: "/app/", files: ["../outside"] }, "invalid path"],
  [{ directory: "/other/", files: [] }, "has the files of /other/"],
])("rejects the manifest %j", async (manifest, message) => {
  fs.mkdirSync(at(""));
  fs.writeFileSync(at(".kvctl-pull"), JSON.stringify(manifest));

  expect(await pull({ a: "1" })).toMatchObject({ exitCode: 1, stderr: expect.stringContaining(message) });
});

test("a file system error names the user's path and the reason", async () => {
  fs.writeFileSync(at(""), "");
  expect((await pull({ a: "1" })).stderr).toBe(`Error:  cannot write to ${at("")}: not a directory\n`);

  fs.rmSync(at(""));
  const error = new Error("ENOSPC: no space left on device, rename");
  vi.mocked(rename).mockImplementation((path, dest) =>
    Promise.reject(Object.assign(error, { syscall: "rename", path, dest })),
  );
  expect((await pull({ a: "1" })).stderr).toBe(
    `Error:  cannot write to ${at("")}: no space left on device\n`,
  );
});
