// Neither a copy of a data directory nor a restored cluster has the key that signs the source's tokens.

import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createServer, newRequest } from "@kv/server";
import { expect, onTestFinished, test } from "vitest";
import { unpackArchive } from "../../../../testing/support/unpack-archive.mjs";
import { Printer } from "../io/print.ts";
import { runProgram } from "../program.ts";

const RELEASED = join(import.meta.dirname, "../../../../packages/server/fixtures/1.2.0/level-2");
const KEY_PATH = "/0/token_key";

function newDirectory(): string {
  const path = mkdtempSync(join(tmpdir(), "kvctl-token-key-"));
  onTestFinished(() => rmSync(path, { recursive: true }));
  return path;
}

async function kvctl(...words: string[]): Promise<void> {
  const printer = new Printer({ stdout: { write() {} }, stderr: { write() {} } });
  expect(await runProgram(words, { printer, confirm: () => null, environment: {} })).toBe(0);
}

function contentOf(path: string): string {
  const files = readdirSync(path, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  return files.map(({ parentPath, name }) => readFileSync(join(parentPath, name), "latin1")).join("");
}

test("a restore drops the key in a backup of kv 1.2.0", async () => {
  const [dataDir, file] = [newDirectory(), join(RELEASED, "kv.backup")];
  await kvctl("restore", file, "--data-dir", dataDir);
  expect([readFileSync(file, "latin1"), contentOf(dataDir)].map((text) => text.includes(KEY_PATH))).toEqual([
    true,
    false,
  ]);
});

test("a copy has the key neither in its snapshot nor in its WAL, and starts without one", async () => {
  const [dataDir, copy] = [newDirectory(), newDirectory()];
  unpackArchive(join(RELEASED, "data.tar.gz"), dataDir);
  await using source = await createServer({ name: "a", dataDir });
  const keys = [source.peek(KEY_PATH)!, "k".repeat(43)];
  const lookalike = `{"key":"${KEY_PATH}","value":"kept"}`;
  await source.do({ ...newRequest("PUT", KEY_PATH), val: keys[1]! });
  await source.do({ ...newRequest("PUT", `/1${KEY_PATH}`), val: lookalike });

  await kvctl("backup", "--data-dir", dataDir, "--backup-dir", copy);

  expect([dataDir, copy].map(contentOf).map((text) => keys.filter((key) => text.includes(key)))).toEqual([
    keys,
    [],
  ]);
  await using restored = await createServer({ name: "a", dataDir: copy, forceNewCluster: true });
  expect([restored.peek(KEY_PATH), restored.peek(`/1${KEY_PATH}`)]).toEqual([null, lookalike]);
});
