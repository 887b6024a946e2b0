import { mkdtemp, readdir, rm, utimes, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { partialPath, removeAbandoned, rotate } from "./directory.ts";

let directory: string;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "kvctl-backups-"));
});
afterEach(() => rm(directory, { recursive: true }));

const named = (day: number, index: number): string => `kv-2026010${day}T000000Z-${index}.backup`;
const BACKUPS = [named(1, 5), named(2, 9), named(2, 10), named(3, 11)];

test.each([
  [2, named(3, 11), [named(2, 10), named(3, 11)]],
  [1, named(1, 500), [named(1, 500)]], // the server's clock was wrong
  [1, named(4, 9), [named(2, 10), named(3, 11), named(4, 9)]], // the cluster lost data
  [9, named(3, 11), BACKUPS],
])("keeps %i backups, including the latest one, and all other files", async (keep, latest, kept) => {
  const others = ["notes.txt", `${named(1, 1)}.gz`];
  for (const name of [...BACKUPS, latest, ...others]) await writeFile(join(directory, name), "");
  await rotate(directory, latest, keep);
  expect(new Set(await readdir(directory))).toStrictEqual(new Set([...kept, ...others]));
});

test("removes the partial file of a killed download, but not that of a running one", async () => {
  const [killed, running] = [partialPath(directory), partialPath(directory)];
  for (const path of [killed, running]) await writeFile(path, "");
  await utimes(killed, 0, 0);
  await removeAbandoned(directory);
  expect(await readdir(directory)).toStrictEqual([basename(running)]);
});
