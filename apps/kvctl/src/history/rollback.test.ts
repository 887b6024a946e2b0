// Checks which keys `rollback` and the other commands that read history cover by default.

import { afterEach, beforeEach, expect, test } from "vitest";
import { TestMember } from "../../test/support/member.ts";

let member: TestMember;

beforeEach(async () => void (member = await new TestMember().start()));
afterEach(() => member[Symbol.asyncDispose]());

async function set(values: Readonly<Record<string, string>>): Promise<number> {
  const txn = member.client.txn();
  for (const [key, value] of Object.entries(values)) txn.set(key, value);
  return (await txn.commit()).index;
}

const exported = async (...flags: (string | number)[]): Promise<string> =>
  (await member.run("export", "/app", ...flags)).stdout;

test.each([
  "rollback /app/ --to 1",
  "rollback / --to 1",
  "rollback /app//a --to 1 --yes",
  "undo /app/ --to 1",
  "undo /app/",
])("%s rejects the empty name", async (line) => {
  await set({ "/app/a": "1" });
  member.confirm = () => Promise.resolve(true);

  expect((await member.run(...line.split(" "))).stderr).toContain("has an empty name");
  expect(await member.client.keys.find("/app/a")).not.toBeNull();
});

test.each([
  ["a change log", "files"],
  ["a member's files", "history"],
])("from %s, hidden keys are covered, and kvctl's marks are not", async (_, blocked) => {
  member.blocked = [blocked];
  const good = await set({ "/app/_changed": "1", "/app/_same": "1", "/app/_apply": "" });
  const before = await exported();
  await set({ "/app/_changed": "2", "/app/new/_a": "2", "/app/_apply": "hidden" });

  const history = (await member.run("history", "/app")).stdout;
  expect(history).toContain("/app/_changed");
  expect(history).not.toContain("_apply");
  expect(await exported("--at", good)).toBe(before);
  expect(await member.run("rollback", "/app/", "--to", good, "--yes", "--batches")).toMatchObject({
    exitCode: 0,
  });
  expect(await exported()).toBe(before);
});

test("a user who cannot learn which hidden key has changed is warned, and deletes none", async () => {
  const good = await set({ "/app/a": "1", "/app/_b": "1" });
  const latest = await set({ "/app/a": "2", "/app/_b": "2" });
  const { auth, keys } = member.client;
  await auth.setPassword("root", "secret");
  await auth.createRole("guest", { read: ["/app*"], write: ["/app*"] });
  await auth.enable();

  expect(await exported("--at", latest)).toBe(await exported());
  expect(await member.run("rollback", "/app", "--to", good, "--hidden")).toMatchObject({
    exitCode: 4,
    stdout: "",
  });
  expect((await member.run("rollback", "/app", "--to", good)).stderr).toMatch(/hidden keys .* are omitted/);
  expect([(await keys.get("/app/a")).node.value, (await keys.get("/app/_b")).node.value]).toEqual(["1", "2"]);
});

test("on 1.5, a rollback reads the hidden keys from a member's files", async () => {
  member.hidesNames = true;
  const good = await set({ "/app/_a": "1" });
  await set({ "/app/_a": "2" });

  expect((await member.run("rollback", "/app", "--to", good)).stdout).toBe('- /_a "2"\n+ /_a "1"\n');
});
