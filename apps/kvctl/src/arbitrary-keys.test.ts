// Writes arbitrary names and bytes, and expects exactly those from every way to read, list, watch and export.

import { mkdtempDisposableSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Cache, TypedDirectory, key, keyNames } from "@kv/client";
import type { Client, Node } from "@kv/client";
import { startTestServer } from "@kv/client/testing";
import { bytesToText, textToBytes } from "@kv/shared/byte-strings";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { z } from "zod";
import { sampled } from "../../../testing/support/sampled.mjs";
import { kvctl } from "../test/support/run-program.ts";

/** Values by key. */
type Files = ReadonlyMap<string, string>;
type Run = (...argv: string[]) => Promise<string>;

const AWKWARD = [
  ".",
  "..",
  "/",
  "_",
  "~",
  "%",
  "%2F",
  "value",
  "*",
  " ",
  "?",
  "#",
  "\n",
  "\0",
  "\ufeff",
  "\ufffd",
];
const piece = fc.oneof(
  fc.constantFrom(...AWKWARD, "_apply", "\udcff", "\ud800"),
  fc.string({ unit: "binary", minLength: 1, maxLength: 2 }),
);
const names = fc.array(piece, { minLength: 1, maxLength: 3 }).map((pieces) => pieces.join(""));
const values = fc.oneof(fc.uint8Array({ maxLength: 8 }), names.map(textToBytes));
const trees = fc.uniqueArray(fc.tuple(names, values), {
  minLength: 1,
  maxLength: 4,
  selector: ([name]) => name,
});

const filesOf = (nodes: readonly Pick<Node, "key" | "value">[]): Files =>
  new Map(nodes.map((node) => [node.key, node.value ?? "no value"]));

async function take<T>(items: AsyncIterable<T>, count = Infinity): Promise<T[]> {
  const taken: T[] = [];
  for await (const item of items) if (taken.push(item) === count) break;
  return taken;
}

async function readEach(
  keys: readonly string[],
  read: (path: string) => Promise<string | null>,
): Promise<Files> {
  return filesOf(await Promise.all(keys.map(async (path) => ({ key: path, value: await read(path) }))));
}

async function readWithClient(
  client: Client,
  keys: readonly string[],
  from: number,
): Promise<Record<string, Files>> {
  const typed = new TypedDirectory(client, "/d", z.string(), { format: "text" });
  const watched = { recursive: true, from };
  await using cache = await Cache.open(client, "/d");
  await using live = await typed.live();
  const events = await take(client.watch("/d", watched), keys.length);
  const groups = await take(client.changes("/d", watched), keys.length);
  const [state] = await take(client.follow("/d", { recursive: true }), 1);
  return {
    find: await readEach(keys, async (path) => (await client.keys.get(path)).node.value),
    getBytes: await readEach(keys, async (path) => bytesToText((await client.keys.getBytes(path))!)),
    getMany: filesOf((await client.keys.getMany(keys)).filter((node) => node !== null)),
    get: filesOf((await client.keys.get("/d")).node.nodes ?? []),
    list: filesOf(await take(client.keys.list("/d"))),
    typed: filesOf((await typed.list()).nodes),
    live: new Map(live.value),
    cache: new Map(Array.from(cache.files, ([path, { value }]) => [path, value])),
    watch: filesOf(events.flatMap((event) => (event.type === "event" ? event.node : []))),
    changes: filesOf(
      groups.flatMap((group) => (group.type === "changes" ? group.events : [])).map(({ node }) => node),
    ),
    follow: filesOf(state?.node?.nodes ?? []),
  };
}

async function readWithKvctl(
  client: Client,
  run: Run,
  keys: readonly string[],
): Promise<Record<string, Files>> {
  using folder = mkdtempDisposableSync(join(tmpdir(), "kvctl-arbitrary-"));
  const dump = join(folder.path, "dump.jsonl");
  writeFileSync(dump, await run("export", "/d"));
  await run("import", "/copy", "--file", dump);
  await run("diff", "/d", "/copy");
  await run("pull", "/d", "--to", join(folder.path, "d"));
  const copies = await take(client.keys.list("/copy"));
  return {
    "kvctl get": await readEach(keys, async (path) => (await run("get", path)).slice(0, -1)),
    "kvctl get --raw": await readEach(keys, (path) => run("get", "--raw", path)),
    "kvctl ls": filesOf(JSON.parse(await run("--output=json", "ls", "/d")).nodes),
    "kvctl pull": await readEach(keys, async (path) => bytesToText(readFileSync(join(folder.path, path)))),
    "kvctl import": filesOf(copies.map((node) => ({ ...node, key: node.key.replace("/copy", "/d") }))),
  };
}

/** Writes the files into `/d` of an empty server, and checks every reader. */
async function checkRoundTrip(files: readonly (readonly [string, Uint8Array])[]): Promise<void> {
  await using server = await startTestServer();
  const { client } = server;
  const run: Run = async (...argv) => {
    const { exitCode, stdout, stderr } = await kvctl(["--no-sync", "--endpoints", server.url, ...argv]);
    expect(exitCode, stderr).toBe(0);
    return stdout;
  };
  const { node: other } = await client.keys.set("/other", "unchanged");
  await client.keys.mkdir("/d");
  await using early = await Cache.open(client, "/d");
  let index = 0;
  for (const [path, value] of files) index = (await client.keys.set(path, value)).etcdIndex;
  await early.atLeast(index);
  const keys = files.map(([path]) => path);

  const everything = await take(client.keys.list("/", { recursive: true }));
  const results = {
    "cache events": new Map(Array.from(early.files, ([path, { value }]) => [path, value])),
    ...(await readWithClient(client, keys, index - files.length + 1)),
    ...(await readWithKvctl(client, run, keys)),
  };

  const expected = new Map(files.map(([path, value]) => [path, bytesToText(value)]));
  for (const [reader, result] of Object.entries(results)) expect(result, reader).toEqual(expected);
  expect(everything.filter((node) => node.key !== "/d" && !expected.has(node.key))).toEqual([other]);
}

test("every reader returns the names and bytes that were written through the key template", async () => {
  const property = fc.property(trees, async (tree) => {
    const files = tree.map(([name, value]) => [key`/d/${name}`, value] as const);
    expect(files.map(([path]) => keyNames(path))).toEqual(tree.map(([name]) => ["d", name]));
    await checkRoundTrip(files);
  });
  await fc.assert(property, { numRuns: sampled(20) });
});

test("every reader returns a name that starts with _", async () => {
  await checkRoundTrip([
    ["/d/_a", Uint8Array.of(0xff, 0)],
    ["/d/b", Uint8Array.of(0x61)],
  ]);
});

test.for([
  ["rm --recursive /d/", 1],
  ["rm --recursive --yes /d//", 1],
  ["rm --recursive --yes /d/.", 1],
  ["set /x/../d/a 2", 1],
  ["get /x/../d/a", 1],
  ["get --stale --quorum /d/a", 1],
  ["rm --recursive --yes /d/", 0],
] as const)("kvctl %s exits with %i", async ([line, exitCode]) => {
  await using server = await startTestServer();
  await server.client.keys.set("/d/a", "1");

  expect(await kvctl(["--endpoints", server.url, ...line.split(" ")])).toMatchObject({ exitCode });

  expect((await server.client.keys.find("/d/a"))?.node.value).toBe(exitCode === 0 ? undefined : "1");
});
