import * as fs from "node:fs";
import { rename } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { startTestServer } from "@kv/client/testing";
import type { TestServer } from "@kv/client/testing";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { kvctl } from "../run-program.test.support.ts";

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
  await server.close();
  fs.rmSync(root, { recursive: true });
});

const at = (name: string): string => join(root, "out", name);
const read = (name: string): string => fs.readFileSync(at(name), "latin1");
const inodes = (): number[] => ["", "a", "b"].map((name) => fs.lstatSync(at(name)).ino);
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

function failRenames(code: string, isFailing: (to: string) => boolean): void {
  vi.mocked(rename).mockImplementation(async (from, to) => {
    if (isFailing(String(to))) throw Object.assign(new Error(code), { code, syscall: "rename" });
    fs.renameSync(from, to);
  });
}

test("writes exact bytes to private files, omits hidden keys, and applies --mode", async () => {
  const keys = { "tls/key": Uint8Array.from({ length: 256 }, (_, n) => n), empty: "", _hidden: "h" };
  const modes = (): number[] => ["tls", "tls/key"].map((name) => fs.statSync(at(name)).mode & 0o777);

  expect(await pull(keys)).toMatchObject({ exitCode: 0 });
  expect(fs.readFileSync(at("tls/key"))).toStrictEqual(Buffer.from(keys["tls/key"]));
  expect([names(), modes()]).toStrictEqual(["empty tls tls/key", [0o700, 0o600]]);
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

  await pull({}, ...RELOAD);
  await pull({ c: "3" }, ...RELOAD);

  expect([names(), read("../reloads"), fs.readdirSync(root)]).toStrictEqual(["c", "3", ["out", "reloads"]]);
});

test("works if the folder is a mount point", async () => {
  failRenames("EXDEV", (to) => dirname(to) === root);

  expect([(await pull({ a: "1" })).exitCode, names()]).toStrictEqual([0, "a"]);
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

test.each([".kvctl-pull", ".Git/config", "a\nb", "\udcff", "x".repeat(300)])(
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
