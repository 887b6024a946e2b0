// Operates on the keys of the v3 API: history, undo, rollback, export, backup and the data commands.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { temporaryDirectory } from "../../test/support/data.ts";
import { del, put, TestMember, V3Member, YEARS } from "../../test/support/member.ts";

const BINARY = "\udcff\0\n\udc80";
const AWKWARD = [
  "foo",
  "app",
  "app/db",
  "/a",
  "/a/",
  "/a/_x",
  "/a/../b",
  "/a/~value",
  `/a/${BINARY}`,
  BINARY,
];

test.each([
  ["/x/config/", "/x/config", 3],
  ["/config/", "/config", 100],
  ["config/", "/~relative/config", 128],
  ["/large/", "/large", 256],
])("undo restores the deleted prefix %s, twice", async (prefix, root, count) => {
  await using member = await new V3Member().start();
  const puts = Array.from({ length: count }, (_, n) => put(`${prefix}${n % 2}/${n}`, BINARY + n));
  while (puts.length > 0) await member.commit(...puts.splice(0, 128));
  const values = await member.values();
  for (let round = 0; round < 2; round++) {
    await member.commit(del(prefix, `${prefix.slice(0, -1)}0`));
    // The mark of the first undo does not keep the directory.
    expect((await member.run("ls")).stdout).toBe("");
    expect(await member.revert("undo", root)).not.toContain("covers more");
    expect(await member.values()).toEqual(values);
  }
});

test.each([false, true])("undo moves a value back, and down again (leased: %s)", async (isLeased) => {
  await using member = await new V3Member().start();
  const lease = isLeased ? await member.grant() : null;
  // A lease of the /kv/ API could not hold this many keys.
  for (let batch = 0; batch < (isLeased ? 5 : 0); batch++)
    await member.commit(...Array.from({ length: 128 }, (_, n) => put(`/other/${batch}/${n}`, "", lease)));
  await member.commit(put("/app", "one", lease));
  const index = await member.index();
  await member.commit(put("/app/db/x", "two"));
  await member.revert("undo", "/app");
  expect((await member.run("get", "/app")).stdout).toBe("one\n");
  await member.revert("undo", "/app");
  expect(await member.values()).toMatchObject({ "/app": "one", "/app/db/x": "two" });
  await member.revert("rollback", "/", "--to", index);
  expect((await member.run("get", "/app")).stdout).toBe("one\n");
});

test("a directory with an expiring hidden key keeps it, and its ~value", async () => {
  await using member = await new V3Member().start();
  const index = await member.commit(put("/app", "one"));
  await member.commit(put("/app/db", "two"));
  await member.client.keys.set("/app/_secret", "s", { ttl: 600 });
  await member.revert("rollback", "/app", "--to", index);
  expect(await member.values()).toEqual({ "/app": "one" });
  expect((await member.run("get", "/app/_secret")).stdout).toBe("s\n");
});

test("a move is not a change of the key", async () => {
  await using member = await new V3Member().start();
  const first = await member.commit(put("/app", "one"));
  const second = await member.commit(put("/app", "two"));
  await member.commit(put("/app/db", "x"));
  await member.revert("undo", "/app/~value");
  expect(await member.values()).toEqual({ "/app": "one", "/app/db": "x" });
  for (const source of [[], ["--data-dir", member.dataDir]]) {
    await member.revert("rollback", "/app/~value", "--to", second, ...source);
    expect(await member.values()).toEqual({ "/app": "two", "/app/db": "x" });
    await member.revert("rollback", "/app/~value", "--to", first, ...source);
  }
  const put3 = await member.commit(put("/b", "one"));
  await member.commit(put("/b/c", "x"));
  await member.revert("undo", "/", "--change", put3);
  expect(await member.values()).toEqual({ "/app": "one", "/app/db": "x", "/b/c": "x" });
  expect(await member.revert("undo", "/b/c")).not.toContain("covers more");
});

test("undo restores a key whose parent has become a file", async () => {
  await using member = await new V3Member().start();
  await member.commit(put("/app/db/x", "two"));
  await member.commit(del("/app/db/x"));
  await member.commit(put("/app", "one"));
  await member.revert("undo", "/app/db");
  expect(await member.values()).toEqual({ "/app": "one", "/app/db/x": "two" });
});

test.each([1, 2, 3])("undo and rollback revert random transactions (seed %i)", async (seed) => {
  await using member = await new V3Member().start();
  let state = seed * 7_919;
  const random = (n: number): number => (state = (state * 48_271) % 2_147_483_647) % n;
  const states: [number, Record<string, string>][] = [];
  await member.commit(put("/keep", ""));
  for (let step = 0; step < 16; step++) {
    const before = await member.values();
    states.push([await member.index(), before]);
    const keys = new Set(Array.from({ length: 1 + random(4) }, () => AWKWARD[random(AWKWARD.length)]!));
    await member.commit(...Array.from(keys, (key) => (random(5) < 2 ? del(key) : put(key, BINARY + step))));
    const action = random(4);
    if (action === 0 && JSON.stringify(before) !== JSON.stringify(await member.values())) {
      const after = await member.values();
      await member.revert("undo", "/");
      expect(await member.values()).toEqual(before);
      await member.revert("undo", "/");
      expect(await member.values()).toEqual(after);
    } else if (action === 1) {
      const [index, values] = states[random(states.length)]!;
      member.blocked = seed === 2 ? ["history"] : [];
      const source = seed === 3 ? ["--data-dir", member.dataDir] : [];
      await member.revert("rollback", "/", "--to", index, "--batches", ...source);
      expect(await member.values()).toEqual(values);
    }
  }
});

test("a restart, a backup and an export keep the keys, and the data commands describe them", async () => {
  await using member = await new V3Member().start({ snapshotCount: 5 });
  using directory = temporaryDirectory();
  const lease = await member.grant();
  await member.commit(...AWKWARD.map((key) => put(key, "old")));
  const revision = await member.commit(
    ...AWKWARD.map((key) => put(key, BINARY, key === "app" ? lease : null)),
  );
  const keys = await member.keys();
  for (const source of [[], ["--data-dir", member.dataDir]]) {
    const { stdout } = await member.run("-o", "json", "history", "/", ...source);
    expect(stdout.trim().split("\n")).toHaveLength(2);
  }
  await member.waitForSnapshot();
  await member.start();
  expect(await member.keys()).toEqual(keys);
  await member.commit(del("none", "nonf"), put("foo", "new"));
  const current = await member.keys();
  await member.index();
  expect((await member.run("data", "inspect", "--log", member.dataDir)).stdout).toContain(
    "V3 delete-range /1/~relative/none, set /1/~relative/foo",
  );
  expect(await member.run("data", "inspect", member.dataDir)).toMatchObject({
    exitCode: 0,
    stdout: expect.stringContaining("feature level 4"),
  });
  expect((await member.run("lease", "list")).stdout).toContain(String(YEARS));

  await using copy = await new V3Member().start();
  const file = join(directory.path, "keys.jsonl");
  writeFileSync(file, (await member.run("export", "/")).stdout);
  expect(await copy.run("import", "--file", file)).toMatchObject({ exitCode: 0 });
  expect(await copy.values()).toEqual(await member.values());

  await using restored = new V3Member();
  const result = await member.run("restore", await member.backUp(), "--data-dir", restored.dataDir);
  expect(result).toMatchObject({ exitCode: 0 });
  await restored.start();
  expect(await restored.keys()).toEqual(current.map((kv) => ({ ...kv, lease: null })));
  await expect(restored.keys(revision)).rejects.toThrow("compacted");
  expect(await restored.commit(put("foo", ""))).toBeGreaterThan(await member.index());
});

test("errors name the path of a v3 key, but not at level 0", async () => {
  await using member = await new V3Member().start();
  await member.commit(put("foo", "1"), put("/a", "2"), put("/a/b", "3"));
  const note = "The v3 key foo has the path '/~relative/foo'\n";
  for (const command of ["get", "ls", "undo", "history"])
    expect((await member.run(command, "foo")).stderr).toContain(note);
  expect(await member.run("get", "foo")).toMatchObject({
    exitCode: 4,
    stderr: expect.stringMatching(/^Error: {2}100/),
  });
  expect((await member.run("get", "/a")).stdout).toBe("2\n");
  expect((await member.run("get", "bar")).stderr).not.toContain("v3");

  await using older = await new TestMember().start({ featureLevel: 0 });
  for (const key of ["/~relative/foo", "/a/~value"]) await older.client.keys.set(key, "1");
  for (const key of ["foo", "/a"]) expect((await older.run("get", key)).stderr).not.toContain("v3");
});

test("quota set names the path of the v3 keys that it misses, but not at level 0", async () => {
  await using member = await new V3Member().start();
  const stderrOf = async (directory: string) => (await member.run("quota", "set", directory, "1MiB")).stderr;
  const warning = "does not cover the v3 keys under rel/, whose path is '/~relative/rel'\n";
  expect(await stderrOf("rel/")).toContain(warning);
  await member.client.keys.set("/rel/a", "1");
  expect(await stderrOf("rel/")).toBe("");
  await member.commit(put("rel/a", "1"));
  expect(await stderrOf("rel")).toContain(warning);
  for (const directory of ["/rel/", "/~relative/rel", "/"]) expect(await stderrOf(directory)).toBe("");

  await using older = await new TestMember().start({ featureLevel: 0 });
  expect((await older.run("quota", "set", "rel/", "1MiB")).stderr).not.toContain(warning);
});
