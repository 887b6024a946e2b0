// Runs the commands that use /kv/ routes against an in-process server.

import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startTestServer } from "@kv/client/testing";
import type { TestServer } from "@kv/client/testing";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { formatEntry } from "../dump/format.ts";
import { Printer } from "../io/print.ts";
import { runProgram } from "../program.ts";
import { readSubtree } from "../../test/support/run-program.ts";

let server: TestServer;

beforeEach(async () => void (server = await startTestServer()));
afterEach(() => server.close());

interface Run {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}

async function run(...argv: readonly string[]): Promise<Run> {
  let stdout = "";
  let stderr = "";
  const printer = new Printer({
    stdout: { write: (text) => void (stdout += text) },
    stderr: { write: (text) => void (stderr += text) },
  });
  const words = ["--timeout", "1m", "--total-timeout", "0", "--endpoints", server.url, ...argv];
  const exitCode = await runProgram(words, { printer, confirm: () => null, environment: {} });
  return { exitCode, stdout, stderr };
}

/** Runs a command with `--file`, which holds one line per item. */
async function runWithFile(
  items: readonly unknown[],
  command: string,
  ...argv: readonly string[]
): Promise<Run> {
  using directory = mkdtempDisposableSync(join(tmpdir(), "kvctl-txn-"));
  const file = join(directory.path, "input");
  writeFileSync(file, items.map((item) => JSON.stringify(item)).join("\n"));
  return await run(command, "--file", file, ...argv);
}

describe("txn", () => {
  test("prints the response, and exits with 4 if a check fails", async () => {
    const txn = {
      checks: [{ key: "/a", exists: false }],
      reads: [{ key: "/a" }],
      writes: [{ op: "set", key: "/a", value: "1" }],
    };
    const first = await runWithFile([txn], "txn");
    expect([first.exitCode, JSON.parse(first.stdout)]).toMatchObject([
      0,
      { reads: [null], writes: [{ key: "/a" }] },
    ]);
    const second = await runWithFile([txn], "txn");
    expect(JSON.parse(second.stdout)).toMatchObject({ failed: { check: 0 }, reads: [{ value: "1" }] });
    expect(second).toMatchObject({
      exitCode: 4,
      stderr: expect.stringMatching(/^Error: {2}101: Compare failed \(\/a\)/),
    });
  });

  test.each([
    ["empty input", [], 1, "not valid JSON"],
    ["a misspelled field", [{ check: [], writes: [{ op: "set", key: "/a", value: "1" }] }], 4, "209"],
  ])("rejects %s", async (_name, items, exitCode, message) => {
    expect(await runWithFile(items, "txn")).toMatchObject({
      exitCode,
      stderr: expect.stringContaining(message),
    });
    expect(await server.client.keys.find("/a")).toBeNull();
  });
});

describe("lease", () => {
  test("grants, attaches, renews, lists and revokes", async () => {
    const id = (await run("lease", "grant", "60")).stdout.trim();
    expect(await run("set", "--lease", id, "/a", "1")).toEqual({ exitCode: 0, stdout: "1\n", stderr: "" });
    expect(await run("set", "--lease", id, "--swap-with-value", "0", "/a", "2")).toMatchObject({
      exitCode: 4,
      stdout: "",
    });
    expect((await run("lease", "renew", id)).stdout).toBe(`lease ${id} renewed for 60 s\n`);
    expect((await run("lease", "list")).stdout).toMatch(
      new RegExp(`^ID +TTL +REMAINING +KEYS +OWNER\n${id} +60 +\\d+ +1\n$`),
    );
    expect((await run("lease", "list", id)).stdout).toBe("/a\n");
    expect((await run("lease", "revoke", id)).exitCode).toBe(0);
    expect(await server.client.keys.find("/a")).toBeNull();
    expect(await run("lease", "renew", "--forever", id)).toMatchObject({
      exitCode: 4,
      stderr: expect.stringContaining("601"),
    });
  });

  test.each([
    ["set", "--lease", "", "/a", "1"],
    ["set", "--lease", "0123456789abcdef", "--ttl", "5", "/a", "1"],
    ["lease", "grant", "500ms"],
    ["lease", "revoke", "../txn"],
  ])("rejects %s %s %s", async (...argv) => {
    expect((await run(...argv)).exitCode).toBe(1);
    expect(await server.client.keys.find("/a")).toBeNull();
  });
});

test("ls prints pages", async () => {
  for (const key of ["/d/c", "/d/a", "/d/b/x"]) await server.client.keys.set(key, "");
  expect((await run("ls", "-r", "-p", "--limit", "2", "--after", "", "/d")).stdout).toBe("/d/a\n/d/b/\n");
  expect((await run("ls", "-r", "--after", "/d/b/", "/d")).stdout).toBe("/d/b/x\n/d/c\n");
  expect((await run("ls", "--limit", "0", "/d")).exitCode).toBe(1);
});

test.each(["/", "/d", "d/", "/d/a", "/d/empty"])("export %s prints what a v2 read returns", async (root) => {
  const { keys } = server.client;
  await keys.mkdir("/d", { ttl: 1_000 });
  await keys.mkdir("/d/empty");
  for (const key of ["/d/a", "/d/a-b", "/d/é/ü", "/d/😀"]) await keys.set(key, `${key}\n€`);
  const expected = await readSubtree(server.client, root);
  const { stdout, stderr } = await run("--debug", "export", root);
  expect(withoutSeconds(stdout)).toBe(
    withoutSeconds(expected.map((entry) => `${formatEntry(entry)}\n`).join("")),
  );
  expect(stderr).not.toContain("/v2/keys");
});

test.each(["/d", "/d/a"])("export %s gives a leased key the remaining time of its lease", async (root) => {
  await using lease = await server.client.lease({ ttl: 900 });
  await server.client.txn().set("/d/a", "1", { lease }).commit();
  expect((await run("export", root)).stdout).toMatch(/"value":"1","ttl":[89]\d\d\}\n$/);
});

function withoutSeconds(text: string): string {
  return text.replaceAll(/"ttl":\d+/g, '"ttl"');
}

describe("import --atomic", () => {
  const FILES = [
    { key: "", dir: true },
    { key: "/a", value: "1", ttl: 60 },
    { key: "/d", dir: true },
    { key: "/d/b", value: "2" },
  ];

  test("writes all keys", async () => {
    expect(await runWithFile(FILES, "import", "--atomic", "/to/")).toMatchObject({ exitCode: 0 });
    expect(await server.client.keys.getMany(["/to/a", "/to/d/b"])).toMatchObject([
      { value: "1", expiration: expect.any(String) },
      { value: "2" },
    ]);
  });

  test.each([
    ["a key that is a directory", [{ key: "/taken", value: "" }], "102"],
    ["an empty directory", [{ key: "/e", dir: true }], "is empty"],
    ["a directory with a TTL", [{ key: "/d", dir: true, ttl: 5 }], "has a TTL"],
    ["too many keys", Array.from({ length: 127 }, (_, i) => ({ key: `/k${i}`, value: "" })), "602"],
  ])("writes nothing if the input has %s", async (_name, more, message) => {
    await server.client.keys.mkdir("/to/taken");
    expect((await runWithFile([...FILES, ...more], "import", "--atomic", "/to")).stderr).toContain(message);
    expect(await server.client.keys.find("/to/a")).toBeNull();
  });
});

describe("a large import", () => {
  const TREE = Array.from({ length: 300 }, (_, i) => [
    { key: `/${100 + i}`, dir: true },
    { key: `/${100 + i}/k`, value: `é${i}` },
  ]).flat();

  test("writes the whole tree with a few requests", async () => {
    const lines = [
      { key: "", dir: true },
      ...TREE,
      { key: "/empty", dir: true },
      { key: "/expiring", dir: true, ttl: 600 },
      { key: "/expiring/k", value: "", ttl: 600 },
      { key: "/large", value: "v".repeat(1_100_000) },
    ];
    const { stderr } = await runWithFile(lines, "import", "--debug", "/to/");
    // Two of the requests are marks for the history.
    expect(stderr.match(/-X (?:PUT|POST)/g)).toHaveLength(9);
    expect(stderr).toContain("imported 605 of 605 keys");
    const expected = lines.map((line) => `${JSON.stringify(line)}\n`).join("");
    expect(withoutSeconds((await run("export", "/to")).stdout)).toBe(withoutSeconds(expected));
  });

  test("replaces a key with a directory, and writes a rejected batch key by key", async () => {
    await server.client.keys.set("/to/100", "a file");
    await server.client.keys.mkdir("/to/102/k");
    const { stderr } = await runWithFile([{ key: "", dir: true }, ...TREE], "import", "-c", "1", "/to");
    expect(stderr).toMatch(/imported 303 of 601 keys\n.*102: Not a file \(\/to\/102\/k\)/);
    expect(await server.client.keys.getMany(["/to/100/k", "/to/103/k"])).toMatchObject([
      { value: "é0" },
      null,
    ]);
  });
});

test("export warns about a key whose lease belongs to another user", async () => {
  const { auth } = server.client;
  await auth.createUser("root", { password: "secret", roles: ["root"] });
  await auth.createRole("reader", { read: ["/*"], write: [] });
  await auth.createUser("reader", { password: "secret", roles: ["reader"] });
  await auth.enable();
  const lease = (await run("--username", "root:secret", "lease", "grant", "900")).stdout.trim();
  await run("--username", "root:secret", "set", "/d/a", "1", "--lease", lease);

  expect(await run("--username", "reader:secret", "export", "/d")).toMatchObject({
    stdout: expect.stringContaining('{"key":"/a","value":"1","ttl":1}'),
    stderr: expect.stringContaining("/d/a: exported with a TTL of 1 s"),
  });
  expect(await run("--username", "root:secret", "export", "/d")).toMatchObject({
    stdout: expect.stringMatching(/"ttl":[89]\d\d/),
    stderr: "",
  });
});
