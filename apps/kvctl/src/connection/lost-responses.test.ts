import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { temporaryDirectory } from "../../test/support/data.ts";
import { TestMember } from "../../test/support/member.ts";

test("commands print the same and leave the same state if each write loses its first response", async () => {
  using directory = temporaryDirectory();
  const file = join(directory.path, "config.json");
  writeFileSync(file, JSON.stringify({ a: "1", nested: { b: "2" } }));
  const commands = [
    ["mk", "/k", "first"],
    ["mk", "/k", "second"],
    ["mk", "--in-order", "/log", "v"],
    ["set", "--swap-with-value", "first", "/k", "third"],
    ["mkdir", "/dir"],
    ["rmdir", "/dir"],
    ["rm", "/k"],
    ["apply", "/config", "--file", file],
    ["rm", "--recursive", "/config/nested"],
    ["undo", "/config", "--yes"],
    ["role", "add", "reader"],
    ["role", "grant", "reader", "--path", "/config/*", "--read"],
    ["role", "remove", "reader"],
    ["ls", "--recursive", "--sort"],
  ];
  const runAll = async (losesResponses: boolean) => {
    await using member = await Object.assign(new TestMember(), { losesResponses }).start();
    const results = [];
    for (const argv of commands) {
      const { exitCode, stdout } = await member.run(...argv);
      results.push({ argv, exitCode, stdout, index: await member.index() });
    }
    return { results, requestCount: member.requests.length };
  };

  const [plain, lossy] = await Promise.all([runAll(false), runAll(true)]);

  expect(lossy.results).toEqual(plain.results);
  expect(plain.results.filter(({ exitCode }) => exitCode !== 0)).toMatchObject([{ argv: commands[1] }]);
  expect(lossy.requestCount).toBeGreaterThanOrEqual(plain.requestCount + commands.length);
});

test("a previous value that the cluster has not kept is not printed as empty", async () => {
  await using member = await Object.assign(new TestMember(), { losesResponses: true }).start();
  await member.client.keys.set("/large", "x".repeat(70_000));

  const { exitCode, stdout, stderr } = await member.run("-o", "json", "rm", "/large");

  expect([exitCode, JSON.parse(stdout).prevNode.value]).toEqual([0, null]);
  expect(stderr).toContain("the previous values are omitted");
});
