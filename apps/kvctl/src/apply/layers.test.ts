// Runs `apply`, `diff`, `import` and `export` on several files and formats against an in-process server.

import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startTestServer } from "@kv/client/testing";
import type { TestServer } from "@kv/client/testing";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { kvctl, readSubtree } from "../../test/support/run-program.ts";

type Texts = Readonly<Record<string, string>>;

let server: TestServer;
let root = "";

beforeAll(async () => void (server = await startTestServer()));
beforeEach(() => void (root = `/${crypto.randomUUID()}`));
afterAll(() => server.close());

/** Runs a command on this test's directory, with a --file flag for each of `files`. */
async function run(command: string, files: Texts = {}): ReturnType<typeof kvctl> {
  using directory = mkdtempDisposableSync(join(tmpdir(), "kvctl-layers-"));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory.path, name), text);
  const flags = Object.keys(files).map((name) => `--file=${join(directory.path, name)}`);
  return await kvctl(["--endpoints", server.url, ...command.split(" "), ...flags, root]);
}

async function values(): Promise<Texts> {
  const entries = await readSubtree(server.client, root);
  return Object.fromEntries(
    entries.flatMap(({ key, value }) => (value === null ? [] : [[key.slice(1), value]])),
  );
}

test.each<[string, string, Texts, Texts]>([
  [
    "merges mappings",
    "",
    { "a.yaml": "db: {host: a, port: 1}\nx: 1", "b.jsonc": '{"db": {"host": "b"}}', "c.env": "x=2" },
    { "db/host": "b", "db/port": "1", x: "2" },
  ],
  [
    "replaces values of another kind",
    "",
    { "a.yaml": "a: {b: {c: 1}}\nd: 1", "b.yaml": "a: 2\nd: {e: 3}" },
    { a: "2", "d/e": "3" },
  ],
  [
    "replaces a whole list",
    " --lists keys",
    { "a.yaml": "a: [{x: 1}, 2]", "b.yaml": "a: [{y: 3}]" },
    { "a/0/y": "3" },
  ],
  [
    "stores {} as a value only if no layer fills it",
    " --lists keys",
    { "a.yaml": "a: {x: 1}\nb: {}", "b.yaml": "a: {}" },
    { "a/x": "1", b: "" },
  ],
  [
    "expands variables of earlier layers",
    " --variables expand",
    { "a.env": "A=1", "b.yaml": "b: ${A}2" },
    { A: "1", b: "12" },
  ],
  ["reads hidden keys", "", { "a.json": '{"_a": {"b": 1}, "key": 2}' }, { key: "2" }],
])("apply %s, and diff agrees", async (_name, flags, files, expected) => {
  expect(await run(`diff${flags}`, files)).toMatchObject({ exitCode: 6 });
  expect(await run(`apply --prune${flags}`, files)).toMatchObject({ exitCode: 0 });
  expect(await values()).toEqual(expected);
  expect(await run(`diff${flags}`, files)).toMatchObject({ exitCode: 0, stdout: "" });
});

test.each([
  ["list/1", "list: [a, b]"],
  ["list/1/url", "list: [{url: a}, {url: b}]"],
])("a list does not overwrite the registration %s", async (key, text) => {
  await server.client.keys.set(`${root}/${key}`, "registered", { ttl: 600 });
  expect((await run("apply --lists keys", { "a.yaml": text })).stderr).toContain(`${key} has a TTL or lease`);
  expect(await values()).toEqual({ [key]: "registered" });
});

test("a typed JSON export quotes text that JSON parsers would alter", async () => {
  await run("apply", { "a.yaml": "{a: 1.0, b: [1.0], c: [12345678901234567890], d: 1.5, e: [1, null]}" });
  expect(JSON.parse((await run("export --format json --scalars typed")).stdout)).toEqual({
    a: "1.0",
    b: "[1.0]",
    c: "[12345678901234567890]",
    d: 1.5,
    e: [1, null],
  });
});

test.each([
  ["--format json", '{\n  "a": "false",\n  "b": "[80]"\n}\n'],
  ["--format yaml", "a: false\nb:\n  - 80\n"],
  ["--format yaml --scalars text", 'a: "false"\nb: "[80]"\n'],
])("export %s types the values or not", async (flags, stdout) => {
  await run("apply", { "a.yaml": "{a: false, b: [80]}" });
  expect(await run(`export ${flags}`)).toMatchObject({ exitCode: 0, stdout });
});

test.each(["--scalars text", "--format env --scalars text", "--format json --scalars strings"])(
  "export rejects %s",
  async (flags) => {
    await run("apply", { "a.yaml": "a: 1" });
    const stderr = expect.stringContaining("--scalars");
    expect(await run(`export ${flags}`)).toMatchObject({ exitCode: 1, stdout: "", stderr });
  },
);

test("a shorter list removes its previous items without --prune, but no other key", async () => {
  await run("apply", { "a.yaml": "list: [a]\nother: 1" });
  await run("apply --lists keys", { "a.yaml": "list: [a, b, {c: d}]" });
  await server.client.keys.set(`${root}/list/9`, "registered", { ttl: 600 });
  await run("apply --lists keys", { "a.yaml": "list: [b]" });
  expect(await values()).toEqual({ "list/0": "b", "list/9": "registered", other: "1" });
});

test.each<[string, Texts, string]>([
  ["apply", { "a.yaml": "a: 1", "b.yaml": "b: 1\nb: 2" }, "b.yaml: line 2"],
  ["apply --prune", { "a.yaml": "", "b.yaml": "b: 1" }, "a.yaml: the file is empty"],
  ["apply --lists yes", { "a.yaml": "a: 1" }, "must be json or keys"],
  ["apply --documents 3", { "a.yaml": "a: 1\n---\nb: 1" }, "only 2 documents"],
  ["apply", { "a.toml": "a = 1" }, "kvctl set KEY < FILE"],
  ["import", { a: consulExport({ a: "", "a/b": "" }) }, '"a" is both a key and a folder'],
  ["import", { a: consulExport({ "a/": "MQ==" }) }, "has a value"],
  ["import", { a: consulExport({ "../a": "" }) }, ". or .. segments"],
])("%s rejects invalid input and writes nothing (%#)", async (command, files, message) => {
  expect(await run(command, files)).toMatchObject({ exitCode: 1, stderr: expect.stringContaining(message) });
  expect(await server.client.keys.find(root)).toBeNull();
});

test.each<[string, Texts, string]>([
  ["apply", { "a.yaml": "a: {b: 1}", "b.yaml": "a:\n  # b: 2" }, "/a: a value replaces the earlier mapping"],
  ["apply", { "a.yaml": "a/b: 1" }, "exported as nested keys"],
  ["apply", { "a.yaml": "a: [.inf]" }, "JSON has no .inf"],
  ["apply --lists keys", { "a.env": "A=1" }, "--lists is ignored"],
  ["import", { a: '[{"key": "a", "flags": 7, "value": ""}]' }, '"flags"'],
])("%s warns (%#)", async (command, files, message) => {
  expect(await run(command, files)).toMatchObject({ exitCode: 0, stderr: expect.stringContaining(message) });
});

test("export and diff include hidden keys, which --prune spares, but not the mark of apply", async () => {
  await run("apply", { "a.yaml": "a: {_b: 1}" });
  await run("apply --prune", { "a.yaml": "c: 1" });

  expect(await run("export --format env")).toMatchObject({ stdout: "a__b=1\nc=1\n" });
  expect(await run("diff", { "a.yaml": "c: 1" })).toMatchObject({
    exitCode: 6,
    stdout: '- /a/\n- /a/_b "1"\n',
  });
});

test.each([
  ["import", '[{"key": "a/b", "value": "w6k="}]'],
  ["apply", '[\n\t{\n\t\t"key": "a/b",\n\t\t"value": "w6k="\n\t}\n]'],
  ["apply", '[{"value": "w6k=", "key": "a/b"}]'],
  ["apply", '{"key": "a/b", "value": "w6k="}\n{"key": "a/", "value": null}'],
])("%s decodes a Consul export without flags (%#)", async (command, text) => {
  await run(command, { [text.startsWith("[") ? "a.json" : "a.jsonl"]: text });

  expect(await values()).toEqual({ "a/b": "é" });
});

test("import reads consul kv export, with folders and binary values", async () => {
  await run("import", { a: consulExport({ "a/": "", "a/b": "w6k=", c: "/wA=", d: "" }) });
  expect((await run("export")).stdout.trim().split("\n").slice(1)).toEqual([
    '{"key":"/a","dir":true}',
    '{"key":"/a/b","value":"é"}',
    '{"key":"/c","valueBase64":"/wA="}',
    '{"key":"/d","value":""}',
  ]);
});

function consulExport(pairs: Texts): string {
  return JSON.stringify(
    Object.entries(pairs).map(([key, value]) => ({ key, flags: 0, value })),
    null,
    "\t",
  );
}
