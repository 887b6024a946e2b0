// Checks that kvctl's help and errors lead a new user to the next step.

import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startTestServer } from "@kv/client/testing";
import type { TestServer } from "@kv/client/testing";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { kvctl } from "../test/support/run-program.ts";

const LEASE = "0123456789abcdef";
const NOWHERE = "--endpoints=http://127.0.0.1:1";

let directory: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "kvctl-first-use-"));
  await writeFile(join(directory, "a.yaml"), "color: green\n");
  await writeFile(join(directory, "a.jsonl"), '{"key":"/color","value":"green"}\n');
  await writeFile(join(directory, "txn.json"), '{"writes":[{"op":"set","key":"/a","value":"1"}]}');
});
afterAll(() => rm(directory, { recursive: true, force: true }));

const wordsOf = (line: string): string[] =>
  line.split(" ").map((word) => word.replace(/^@/, `${directory}/`));

describe("at feature level 0", () => {
  let server: TestServer;
  beforeAll(async () => void (server = await startTestServer({ featureLevel: 0 })));
  afterAll(() => server.close());

  test.each([
    "apply /config --file @a.yaml",
    "apply /config --file @a.yaml --dry-run",
    "import --atomic --file @a.jsonl /config",
    "txn --file @txn.json",
    "lease grant 10",
    "lease list",
    `lease revoke ${LEASE}`,
    `set --lease ${LEASE} /a 1`,
    "quota set /a 1MiB",
    "member add --learner b http://127.0.0.1:1",
  ])("the error of %s names the upgrade command", async (line) => {
    const { exitCode, stderr } = await kvctl([`--endpoints=${server.url}`, ...wordsOf(line)]);
    expect(stderr).toContain("kvctl cluster upgrade");
    expect(exitCode).not.toBe(0);
  });
});

test.each([
  ["apply /config --file @a.yaml", "kv"],
  ["--no-sync export /config", "kv"],
  ["import --file @a.jsonl", "kv"],
  ["cluster status", "kv"],
  ["member promote b", "kv"],
  ["get /a", "etcd"],
  ["--no-sync get /a", "etcd"],
  ["member remove 1", "etcd"],
  ["role list", "etcd"],
])("without a server, %s speaks of %s", async (line, product) => {
  const { stderr } = await kvctl([NOWHERE, ...wordsOf(line)]);
  expect(stderr).toContain(`client: ${product} cluster is unavailable or misconfigured`);
});

test("the example of role grant lets a user list the directory", async () => {
  await using server = await startTestServer();
  const run = (line: string) => kvctl([`--endpoints=${server.url}`, ...line.replaceAll("'", "").split(" ")]);
  const [, example = ""] = /Example:\n +kvctl (.*)/.exec((await run("role grant --help")).stdout) ?? [];
  for (const line of [
    "set /config/color green",
    "role add readers",
    example,
    "user add ann:secret",
    "user grant ann --roles readers",
    "-u root:secret auth init",
  ])
    expect(await run(line), line).toMatchObject({ exitCode: 0 });

  expect(await run("-u ann:secret ls /config")).toMatchObject({ stdout: "/config/color\n" });
  expect(await run("-u ann:secret ls --recursive /config")).toMatchObject({ stdout: "/config/color\n" });
  expect((await run("-u ann:secret ls /")).stderr).toContain("Insufficient credentials");
});
