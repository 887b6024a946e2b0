// Runs `apply` and `export --format` against an in-process server.

import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client } from "@kv/client";
import { startTestServer } from "@kv/client/testing";
import type { TestServer } from "@kv/client/testing";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { Printer } from "../io/print.ts";
import { runProgram } from "../program.ts";
import { readSubtree } from "../../test/support/run-program.ts";

let server: TestServer;

beforeEach(async () => void (server = await startTestServer()));
afterEach(async () => {
  vi.restoreAllMocks();
  await server.close();
});

async function useLevel(featureLevel: 0 | 3): Promise<void> {
  await server.close();
  server = await startTestServer({ featureLevel });
}

interface Run {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}

async function run(...argv: readonly string[]): Promise<Run> {
  let [stdout, stderr] = ["", ""];
  const printer = new Printer({
    stdout: { write: (text) => void (stdout += text) },
    stderr: { write: (text) => void (stderr += text) },
  });
  const words = ["--timeout", "1m", "--total-timeout", "0", "--endpoints", server.url, ...argv];
  const exitCode = await runProgram(words, { printer, confirm: () => null, environment: {} });
  return { exitCode, stdout, stderr };
}

async function apply(content: string | Buffer, ...flags: readonly string[]): Promise<Run> {
  using directory = mkdtempDisposableSync(join(tmpdir(), "kvctl-apply-"));
  const file = join(directory.path, "app.yaml");
  writeFileSync(file, content);
  return await run("apply", "/app", "--file", file, ...flags);
}

async function state(): Promise<Record<string, string | null>> {
  const entries = await readSubtree(server.client, "/app");
  return Object.fromEntries(entries.slice(1).map(({ key, value }) => [key, value]));
}

async function storeIndex(): Promise<number> {
  return (await server.client.keys.get("/")).etcdIndex;
}

function failed(exitCode: number, message: string): object {
  return { exitCode, stderr: expect.stringContaining(message) };
}

/** Runs `interfere` after the next run has read the directory, and before it writes. */
function beforeNextWrite(interfere: () => Promise<unknown>): void {
  const txn = vi.spyOn(Client.prototype, "txn").mockImplementationOnce(function (this: Client) {
    txn.mockRestore();
    const builder = this.txn();
    const commit = builder.commit.bind(builder);
    builder.commit = (options) => interfere().then(() => commit(options));
    return builder;
  });
}

test("prints and writes only the difference from the live state", async () => {
  const file = "a: 1\nb: {c: 2}\n_hidden: {d: 3}\nempty: {}";
  expect(await apply(file)).toMatchObject({
    exitCode: 0,
    stderr: expect.stringMatching(/\/empty: an empty mapping.*--lists keys\napplied 4 changes\n$/),
  });
  await server.client.keys.set("/app/a", "edited");
  await server.client.keys.set("/app/extra", "kept");
  const [untouched] = await server.client.keys.getMany(["/app/b/c"]);
  const stdout = '- /a "edited"\n+ /a "1"\n';

  const index = await storeIndex();
  expect(await apply(file, "--dry-run")).toEqual({
    exitCode: 0,
    stdout,
    stderr: expect.stringMatching(/\ndry run: 1 change\n$/),
  });
  expect(await storeIndex()).toBe(index);
  expect(await apply(file)).toEqual({
    exitCode: 0,
    stdout,
    stderr: expect.stringMatching(/\napplied 1 change\n$/),
  });
  expect(await state()).toEqual({ "/a": "1", "/b": null, "/b/c": "2", "/empty": null, "/extra": "kept" });
  expect(await server.client.keys.getMany(["/app/b/c"])).toEqual([untouched]);

  const applied = await storeIndex();
  const fromWindows = Buffer.from(`\ufeff${file.replaceAll("\n", "\r\n")}`);
  expect(await apply(fromWindows)).toEqual({
    exitCode: 0,
    stdout: "",
    stderr: expect.stringMatching(/\nno changes\n$/),
  });
  expect(await storeIndex()).toBe(applied);
});

test("writes nothing for an invalid file, or for an empty one with --prune", async () => {
  await apply("a: 1");
  expect(await apply("a: 2\nb: [")).toMatchObject(failed(1, "line 2"));
  for (const file of ["", "# comment", "{}", "a: {}"])
    expect(await apply(file, "--prune")).toMatchObject(failed(1, "the file has no keys"));
  expect(await state()).toEqual({ "/a": "1" });
});

test("rejects a file that sets the version key, unless it is an export's empty one", async () => {
  expect(await apply("a: 1\n_apply: mine", "--batches")).toMatchObject(failed(1, "_apply is reserved"));
  expect(await apply('a: 1\n_apply: ""', "--batches")).toMatchObject({ exitCode: 0 });
});

test("prunes by path component, and spares hidden and expiring keys", async () => {
  const { keys } = server.client;
  const lease = (await run("lease", "grant", "600")).stdout.trim();
  await keys.setDir("/app/session", { ttl: 600 });
  const spared = ["/app2/x", "/app/_x", "/app/private/_x", "/app/session/x"];
  for (const key of [...spared, "/app/ab", "/app/old/deep/x", "/app/private/x"]) await keys.set(key, "1");
  await keys.set("/app/ttl", "1", { ttl: 600 });
  await keys.set("/app/up/leased", "1", { lease });

  expect((await apply("a: 1", "--prune")).stdout).toBe(
    '+ /a "1"\n- /ab "1"\n- /old/deep/x "1"\n- /private/x "1"\n- /old/deep/\n- /old/\n',
  );
  expect(await keys.getMany([...spared, "/app/ttl", "/app/up/leased"])).not.toContain(null);
  expect((await apply("a: 1", "--prune", "--dry-run")).stdout).toBe("");
  expect(await apply("up: 1", "--prune", "--batches")).toMatchObject(failed(4, "keeps hidden and expiring"));
  expect(await run("export", "/app", "--format", "yaml")).toMatchObject({
    stdout: "_x: 1\na: 1\nprivate:\n  _x: 1\nup: {}\n",
    stderr: "Warning:  4 keys with a TTL or lease omitted\n",
  });
  expect((await apply("ttl: 1")).stdout).toBe('- /ttl "1" (expires)\n+ /ttl "1"\n');
});

test("replaces a key with a directory and back, but never deletes hidden keys", async () => {
  await apply("a: 1");
  expect(await apply("a: {b: {c: 2}}")).toMatchObject(failed(4, "pass --prune"));
  await apply("a: {b: {c: 2}}", "--prune");
  expect(await apply("a: 1", "--prune")).toMatchObject(failed(4, "pass --batches"));
  expect(await state()).toEqual({ "/a": null, "/a/b": null, "/a/b/c": "2" });
  await apply("a: 1", "--prune", "--batches");
  expect(await state()).toEqual({ "/a": "1" });
  await server.client.keys.set("/app/b/_x", "1");
  expect(await apply("a: 1\nb: 1", "--prune", "--batches")).toMatchObject(failed(4, "hidden or new keys"));
  expect(await server.client.keys.find("/app/b/_x")).not.toBeNull();
});

test.each([
  ["128 keys", 3, 128, 1],
  ["a value over 1 MiB", 3, 1, 1_100_000],
  ["level 0", 0, 2, 1],
] as const)("requires --batches for %s", async (_name, level, count, length) => {
  await useLevel(level);
  const file = Array.from({ length: count }, (_, i) => `k${i}: ${"x".repeat(length)}`).join("\n");
  expect(await apply(file)).toMatchObject(failed(4, "pass --batches"));
  expect(await server.client.keys.find("/app")).toBeNull();
  expect((await apply(file, "--batches")).exitCode).toBe(0);
  expect(Object.keys(await state())).toHaveLength(count);
  expect((await apply(file)).stderr).toBe("no changes\n");
});

test.each([[[]], [["--batches"]]])("overlapping runs leave one file's content %j", async (flags) => {
  await apply("a: 0\nb: 0");
  const many = Array.from({ length: flags.length === 0 ? 1 : 130 }, (_, i) => `\nk${i}: 1`).join("");
  beforeNextWrite(() => apply("a: 0\nb: 2\nc: 2", "--prune"));
  expect((await apply(`a: 1\nb: 0${many}`, "--prune", ...flags)).exitCode).toBe(0);
  expect(await state()).toMatchObject({ "/a": "1", "/b": "0" });
  expect(await state()).not.toHaveProperty("/c");
});

test("does not prune a key that became expiring after the comparison", async () => {
  await apply("a: 1\nb: 1");
  beforeNextWrite(() => server.client.keys.set("/app/b", "2", { ttl: 600 }));
  expect((await apply("a: 2", "--prune")).stdout).toBe('- /a "1"\n+ /a "2"\n');
  expect(await state()).toEqual({ "/a": "2", "/b": "2" });
});

test.each(["yaml", "json", "env", "jsonl"])("finds no change in its own export as %s", async (format) => {
  await apply("a: 007\nb: [1]");
  await server.client.keys.set("/app/binary", Uint8Array.of(0xff));
  const { stdout } = await run("export", "/app", "--format", format);
  expect((await apply(stdout, "--prune", "--format", format)).stderr).toBe("no changes\n");
});

test.each([0, 3] as const)("needs only a permission for DIR/* at level %i", async (level) => {
  await useLevel(level);
  const { auth } = server.client;
  await auth.setPassword("root", "secret");
  await auth.createRole("app", { read: ["/app/*"], write: ["/app/*"] });
  await auth.createUser("ci", { password: "secret", roles: ["app"] });
  await auth.createRole("guest", { read: [], write: [] });
  await auth.enable();
  const user = ["--username", "ci:secret"];
  const flags = ["--prune", ...user, ...(level === 0 ? ["--batches"] : [])];
  expect(await apply("a: 1\nb: {c: 1}", ...flags)).toMatchObject({ exitCode: 0 });
  expect(await apply("a: {d: 1}", ...flags)).toMatchObject({ exitCode: 0 });
  expect((await run("export", "/app", "--format", "env", ...user)).stdout).toBe("a_d=1\n");
  expect(await apply("a: 1")).toMatchObject(failed(4, "read and write permission for /app/*"));
  using folder = mkdtempDisposableSync(join(tmpdir(), "kvctl-apply-"));
  const pull = ["pull", "/other", "--to", folder.path];
  for (const words of [pull, [...pull, "--watch"]])
    expect(await run(...user, ...words)).toMatchObject(failed(4, "read permission for /other/*"));
});

test.each([0, 3] as const)("a file with only comments creates the directory at level %i", async (level) => {
  await useLevel(level);
  expect(await apply("# none", "--dry-run")).toMatchObject({ exitCode: 0, stdout: "+ /\n" });
  expect(await server.client.keys.find("/app")).toBeNull();

  expect(await apply("# none")).toMatchObject({ ...failed(0, "has no keys"), stdout: "+ /\n" });
  expect(await state()).toEqual({});
  expect(await apply("# none")).toMatchObject({ exitCode: 0, stdout: "" });
});

test("the text 1.0 survives a YAML export without quotes", async () => {
  await server.client.keys.set("/app/version", "1.0");
  const { stdout } = await run("export", "/app", "--format", "yaml");

  expect(stdout).toBe("version: 1.0\n");
  expect(await apply(stdout)).toEqual({ exitCode: 0, stdout: "", stderr: "no changes\n" });
});

test("an apply without changes ends a run that was interrupted after its last value", async () => {
  await apply("a: 1\n");
  await server.client.keys.set("/app/_apply", "step", { prevExist: true });

  expect(await apply("a: 1\n", "--dry-run")).toMatchObject({ exitCode: 0 });
  expect((await server.client.keys.find("/app/_apply"))?.node.value).toBe("step");
  expect(await apply("a: 1\n")).toMatchObject({ exitCode: 0 });
  expect((await server.client.keys.find("/app/_apply"))?.node.value).toBe("");
});
