// Checks what a power loss leaves of the files that kvctl writes, during a command and after it.

import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { startTestServer } from "@kv/client/testing";
import type { TestServer } from "@kv/client/testing";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { PowerLossModel } from "../../../testing/support/power-loss.mjs";
import type { Tree } from "../../../testing/support/power-loss.mjs";
import { request, writeMember } from "../test/support/data.ts";
import { kvctl } from "../test/support/run-program.ts";

let disk: PowerLossModel;
let server: TestServer;

beforeEach(async () => {
  server = await startTestServer();
  disk = await PowerLossModel.start();
  mkdirSync(at("out"));
  disk.settle();
});

afterEach(async () => {
  disk[Symbol.dispose]();
  await server.close();
});

const at = (name: string): string => join(disk.path, name);

async function run(...argv: readonly string[]): Promise<void> {
  expect(await kvctl(["--endpoints", server.url, ...argv])).toMatchObject({ exitCode: 0 });
}

function filesOf(tree: Tree, pattern: RegExp): Tree {
  return Object.fromEntries(
    Object.entries(tree).filter(([name, text]) => text !== null && pattern.test(name)),
  );
}

const pulled = (tree: Tree): Tree => filesOf(tree, /^out\/[^.]/);
const inFolder = (keys: Tree): Tree =>
  Object.fromEntries(Object.entries(keys).map(([name, value]) => [`out/${name}`, value]));

async function pull(keys: Readonly<Record<string, string>>): Promise<void> {
  const txn = server.client.txn().delete("/app", { recursive: true });
  for (const [name, value] of Object.entries(keys)) txn.set(`/app/${name}`, value);
  await txn.commit();
  await run("pull", "/app", "--to", at("out"));
}

describe("pull", () => {
  const OLD = {
    top: "1",
    "kept/a": "1",
    "kept/gone": "1",
    "emptied/a": "1",
    "other/gone": "1",
    "other/a": "0",
  };
  const NEW = { top: "2", "kept/a": "2", "new/deep/a": "2", added: "2", "other/a": "0" };

  async function update(): Promise<readonly Tree[]> {
    await pull(OLD);
    disk.settle();
    await pull(NEW);
    return disk.crashStates();
  }

  test("the files and the manifest are durable when it exits", async () => {
    for (const keys of [OLD, NEW]) {
      await pull(keys);

      expect(pulled(disk.durable())).toEqual(inFolder(keys));
      expect(filesOf(disk.durable(), /^out\//)).toEqual(filesOf(disk.visible(), /^out\//));
    }
  });

  test("each file is whole, and none is deleted before all new files are durable", async () => {
    const [before, after] = [inFolder(OLD), inFolder(NEW)];
    const states = (await update()).map(pulled);

    for (const files of states)
      for (const name of Object.keys({ ...before, ...after }))
        expect([before[name], after[name]], name).toContain(files[name]);
    for (const files of states.filter((state) => Object.keys(before).some((name) => !(name in state))))
      expect(files).toMatchObject(after);
  });

  test("the next run still knows which files are its own", async () => {
    const states = new Map((await update()).map((tree) => [JSON.stringify(filesOf(tree, /^out\//)), tree]));

    for (const state of states.values()) {
      disk.restore(state);
      await pull({ last: "3" });
      expect(pulled(disk.visible())).toEqual({ "out/last": "3" });
    }
  });
});

describe("backups", () => {
  const BACKUPS = /\.backup$/;

  test("backup --keep always leaves a complete backup", async () => {
    await run("backup", "--to", at("out"));
    const first = filesOf(disk.durable(), BACKUPS);
    expect(first).toEqual(filesOf(disk.visible(), BACKUPS));
    disk.settle();
    await server.client.keys.set("/later", "");

    await run("backup", "--to", at("out"), "--keep=1");

    const second = filesOf(disk.visible(), BACKUPS);
    expect(disk.durable()).toMatchObject(second);
    for (const state of disk.crashStates())
      expect([first, second, { ...first, ...second }]).toContainEqual(filesOf(state, BACKUPS));
  });

  test.each([false, true])(
    "restore and backup --data-dir are durable (dedicated WAL: %s)",
    async (hasWalDir) => {
      const walFlag = (flag: string, name: string): string[] => (hasWalDir ? [flag, at(name)] : []);
      const source = ["--data-dir", at("new/data"), ...walFlag("--wal-dir", "new-wal/wal")];
      await run("backup", "--to", at("out"));

      await run("restore", at("out"), ...source);
      expect(disk.durable()).toMatchObject(disk.visible());

      await run(
        "backup",
        ...source,
        "--backup-dir",
        at("copy/data"),
        ...walFlag("--backup-wal-dir", "copy-wal/wal"),
      );
      expect(disk.durable()).toMatchObject(disk.visible());
    },
  );
});

test("data cut saves the corrupt segment before it truncates it", async () => {
  await writeMember(at("out"), [request("PUT", "/1/a", "first"), request("PUT", "/1/b", "second")]);
  const [name = "", intact] = Object.entries(filesOf(disk.visible(), /\.wal$/))[0] ?? [];
  const corrupt = intact?.replace("first", "FIRST") ?? "";
  disk.restore({ ...disk.visible(), [name]: corrupt });
  const { stdout } = await kvctl(["-o", "json", "data", "inspect", at("out")]);

  await run("data", "cut", at("out"), "--at", `0:${JSON.parse(stdout).directories[0].problems[0].at.offset}`);

  expect(disk.durable()).toMatchObject(disk.visible());
  for (const state of disk.crashStates()) expect(Object.values(state)).toContain(corrupt);
});

test("tls issue --renew never leaves an empty key or certificate", async () => {
  await run("cluster", "init", "--dir", at("out"), "a=127.0.0.1");
  disk.settle();

  await run("tls", "issue", "--dir", at("out"), "--renew", "a");

  expect(disk.crashStates().length).toBeGreaterThan(1);
  for (const state of disk.crashStates())
    expect(Object.values(filesOf(state, /\.(key|crt)$/))).not.toContain("");
});

test.each(["backup", "pull /"])("%s makes a directory that it creates durable", async (command) => {
  await server.client.keys.set("/key", "value");

  await run(...command.split(" "), "--to", at("new/deep"));

  expect(disk.durable()).toMatchObject(disk.visible());
});

test("the files of cluster init and tls issue are durable when the command exits", async () => {
  for (const command of ["cluster init a=127.0.0.1", "tls issue --client web", "tls issue --renew a"]) {
    const [group = "", name = "", ...rest] = command.split(" ");
    await run(group, name, "--dir", at("new/pki"), ...rest);

    expect(disk.durable()).toEqual(disk.visible());
  }
});
