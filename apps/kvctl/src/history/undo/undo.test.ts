// Runs `undo`, and the checks of `rollback`, against a member.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Txn } from "@kv/client";
import { Store } from "@kv/store";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { failure } from "../../errors/kvctl-error.ts";
import { TestMember } from "../../../test/support/member.ts";

let member: TestMember;

beforeEach(async () => void (member = await new TestMember().start()));
afterEach(() => member[Symbol.asyncDispose]());

const exported = async (key = "/app"): Promise<string> => (await member.run("export", key)).stdout;
const undo = (key = "/app", ...flags: string[]) => member.run("undo", key, "--yes", ...flags);
const valueOf = async (key: string) => (await member.client.keys.find(key))?.node.value;
const numbered = (count: number, value: string) =>
  Object.fromEntries(Array.from({ length: count }, (_, i) => [`k${i}`, value]));

async function set(values: Readonly<Record<string, string>>): Promise<number> {
  const txn = member.client.txn();
  for (const [key, value] of Object.entries(values)) txn.set(key, value);
  return (await txn.commit()).index;
}

function inDirectories(name: string, value: string): object {
  return Object.fromEntries(Array.from({ length: 140 }, (_, i) => [`${name}${i}`, { k: value }]));
}

async function setMany(entries: [string, string][]): Promise<void> {
  while (entries.length > 0) await set(Object.fromEntries(entries.splice(0, 128)));
}

function filled(name: string, length: number, value: string): [string, string][] {
  return Array.from({ length }, (_, i) => [`/app/${name}${i}`, value]);
}

async function apply(content: object, ...flags: string[]): Promise<void> {
  const file = join(member.dataDir, "..", "file.json");
  writeFileSync(file, JSON.stringify(content));
  expect(await member.run("apply", "/app", "--file", file, "--prune", ...flags)).toMatchObject({
    exitCode: 0,
  });
}

async function history(key: string, ...flags: (string | number)[]) {
  const { stdout } = await member.run("-o", "json", "history", key, ...flags);
  return JSON.parse(`[${stdout.trim().replaceAll("\n", ",")}]`);
}

/** Moves the changes so far out of the change log, as a restart from a snapshot does. */
async function forget(): Promise<void> {
  await member.start({ watchHistoryBytes: 0 });
  for (let round = 0; round < 8; round++)
    await set(Object.fromEntries(Object.keys(numbered(128, "")).map((key) => [`/other/${key}`, ""])));
}

async function restrictGuests(...patterns: string[]): Promise<void> {
  const { auth } = member.client;
  await auth.setPassword("root", "secret");
  await auth.createRole("guest", { read: patterns, write: patterns });
  await auth.enable();
}

/** Runs the command that follows a label in kvctl's output. */
async function runPrinted(stderr: string, label: string, ...flags: string[]): Promise<string> {
  const result = await member.run(
    ...new RegExp(`${label} kvctl (.*)`).exec(stderr)![1]!.split(" "),
    ...flags,
  );
  expect(result).toMatchObject({ exitCode: 0 });
  return result.stderr;
}

/** Runs `undo`, and fails it once the member has applied `batchCount` batches. Returns stderr. */
async function interruptedUndo(
  batchCount = 1,
  afterBatch = async (): Promise<unknown> => null,
): Promise<string> {
  const prototype: Txn = Object.getPrototypeOf(member.client.txn());
  const commit: Txn["commit"] = Reflect.get(prototype, "commit");
  using spy = vi.spyOn(prototype, "commit");
  spy.mockImplementation(async function (this: Txn, ...args) {
    const result = await commit.apply(this, args);
    if (result.writes.length < 128) return result;
    if (--batchCount === 0) spy.mockRejectedValue(failure("interrupted"));
    else await afterBatch();
    return result;
  });
  return (await undo()).stderr;
}

describe.each([
  ["a change log", ["files"]],
  ["a member's files", ["history"]],
])("from %s", (_name, blocked) => {
  beforeEach(() => void (member.blocked = blocked));

  test.each([
    ["removes directories", { a: { x: "1" }, b: { c: { y: "1" } } }, { a: { x: "2" }, d: { e: { z: "2" } } }],
    [
      "runs in batches",
      { a: numbered(200, "1"), b: { y: "1" } },
      { a: numbered(150, "2"), c: numbered(150, "2") },
    ],
    ["swaps keys and directories", { a: "1", b: { y: "1" } }, { a: { x: "2" }, b: "2" }],
    ["writes a value that no transaction holds", { a: "1", b: "1" }, { a: "x".repeat(1_100_000), b: "2" }],
  ])("an apply that %s is one change, and a second undo reverts the first", async (_case, good, bad) => {
    await apply(good, "--batches");
    const before = await exported();
    await apply(bad, "--batches");
    const after = await exported();

    expect(await history("/app", "--limit", 9)).toHaveLength(2);
    for (const state of [before, after, before]) {
      expect(await undo()).toMatchObject({ exitCode: 0 });
      expect(await exported()).toBe(state);
    }
    expect(await history("/", "--limit", 9)).toHaveLength(5);
    expect(await valueOf("/app/_apply")).toBe("");
  });

  test.each([
    ["to continue, run:", "1"],
    ["to go back, run:", "2"],
  ])("the command after '%s' keeps other clients' writes", async (label, value) => {
    await apply({ _h: "1", ...numbered(200, "1") }, "--batches");
    await apply({ _h: "2", ...numbered(200, "2") }, "--batches");
    const stderr = await interruptedUndo();
    // The undo has reverted k0 and k1, but not k98 and k99.
    const others = { k0: "mine", k1: "2", k98: "1", k99: "mine", new: "mine" };
    for (const [name, text] of Object.entries(others)) await set({ [`/app/${name}`]: text });

    await runPrinted(stderr, label);

    const expected = { _h: value, ...numbered(200, value), ...others };
    const nodes = await Promise.all(Object.keys(expected).map((name) => valueOf(`/app/${name}`)));
    expect(nodes).toEqual(Object.values(expected));
  });

  test.each([
    ["an earlier key", true, () => set({ "/secret": "1", "/app/a": "2" })],
    ["a later key", true, () => set({ "/app/a": "2", "/app/_b": "2", "/secret": "1" })],
    ["a deleted parent", true, () => member.client.keys.delete("/app", { recursive: true }), "/app/a"],
    ["other batches", true, () => apply({ a: "2", ...numbered(127, "") }, "--batches"), "/app/a"],
    ["only hidden keys", false, () => set({ "/app/_b": "2", "/app/a": "2" })],
    ["only a version key", false, () => apply({ a: "2" }), "/app/a"],
  ])("before it asks, reports whether a change also has %s", async (_case, warns, change, key = "/app") => {
    await set({ "/app/a": "1" });
    await change();
    if (blocked.includes("files")) await restrictGuests("/app/*");

    const { stderr } = await member.run("undo", key);

    expect(stderr).toContain("confirm with --yes");
    expect(stderr.includes(`covers more than ${key};`)).toBe(warns);
    expect(stderr).not.toContain("secret");
  });

  test("undoes a subdirectory's part of a batched apply", async () => {
    await apply({ a: numbered(200, "1"), b: "1" }, "--batches");
    const before = await exported("/app/a");
    await apply({ a: numbered(200, "2"), b: "2" }, "--batches");

    await undo("/app/a");

    expect([await exported("/app/a"), await valueOf("/app/b")]).toEqual([before, "2"]);
  });

  test("restores a deleted directory with its hidden keys, but without expiring keys", async () => {
    const { keys } = member.client;
    await set({ "/app/a/b": "\udcff", "/app/_secret": "s" });
    await keys.setDir("/app/empty");
    const before = await exported();
    await keys.set("/app/session", "1", { ttl: 600 });
    await keys.setDir("/app/temporary", { ttl: 600 });
    await keys.set("/app/temporary/x", "1");
    await keys.delete("/app", { recursive: true });

    const { stderr } = await undo();

    expect([await exported(), await valueOf("/app/_secret")]).toEqual([before, "s"]);
    expect(stderr).toMatch(
      /was \d+ seconds? ago \(\S+Z\), at index \d+\n.*3 keys with a TTL or lease left alone/,
    );
    await undo();
    expect(await valueOf("/app/_secret")).toBeUndefined();
  });

  test("restores one key of a deleted parent, and removes a new directory", async () => {
    await set({ "/app/a/b": "1", "/app/c": "1" });
    await member.client.keys.delete("/app", { recursive: true });
    await member.client.keys.setDir("/new");

    expect((await undo("/app/a/b")).stdout).toBe('+ /b "1"\n');
    expect((await undo("/new")).stdout).toBe("- /new/\n");
    expect(await valueOf("/app/c")).toBeUndefined();
  });

  test("passes over the ordinary life of expiring keys, and writes that changed nothing", async () => {
    const { keys } = member.client;
    await set({ "/app/a": "1" });
    await set({ "/app/a": "2" });
    await set({ "/app/a": "2" });
    await keys.set("/app/lock", "1", { ttl: 600 });
    await keys.delete("/app/lock");
    for (const name of ["live", "gone"]) {
      await keys.setDir(`/app/${name}`, { ttl: 600 });
      for (const value of "12") await keys.set(`/app/${name}/x`, value);
    }
    await keys.delete("/app/gone", { recursive: true });

    expect(await undo()).toMatchObject({ exitCode: 0, stdout: '- /a "2"\n+ /a "1"\n' });
    for (const key of ["/app/lock", "/app/gone/x"])
      expect((await undo(key)).stderr).toContain("has no change to undo");
  });
});

test("a batched apply at level 0 is one change", async () => {
  await member[Symbol.asyncDispose]();
  member = await new TestMember().start({ featureLevel: 0 });
  await apply(numbered(140, "1"), "--batches");
  const before = await exported();
  await apply(numbered(135, "2"), "--batches");

  await undo();

  expect(await exported()).toBe(before);
});

test("prints the difference and asks first, or requires --yes", async () => {
  await set({ "/app/a": "1" });
  await set({ "/app/a": "2" });
  const stdout = '- /a "2"\n+ /a "1"\n';

  expect(await member.run("undo", "/app")).toMatchObject({
    exitCode: 1,
    stdout,
    stderr: expect.stringContaining("--yes"),
  });
  expect(await member.run("undo", "/app", "--dry-run")).toMatchObject({ exitCode: 0, stdout });
  member.confirm = () => Promise.resolve(false);
  expect(await member.run("undo", "/app")).toMatchObject({ exitCode: 1, stdout });
  expect(await valueOf("/app/a")).toBe("2");
  member.confirm = () => Promise.resolve(true);
  expect(await member.run("undo", "/app")).toMatchObject({ exitCode: 0, stdout });
  expect(await valueOf("/app/a")).toBe("1");
});

test.each([
  ["writes", () => set({ "/app/a": "3" }), "3"],
  ["deletes", () => member.client.keys.delete("/app/a"), undefined],
])("leaves a key alone that another client %s during the prompt", async (_name, interfere, value) => {
  await set({ "/app/a": "1", "/app/b": "1" });
  await set({ "/app/a": "2", "/app/b": "2" });
  member.confirm = () => interfere().then(() => true);

  expect(await member.run("undo", "/app")).toMatchObject({
    exitCode: 0,
    stderr: expect.stringContaining("/app/a is left alone"),
  });
  expect([await valueOf("/app/a"), await valueOf("/app/b")]).toEqual([value, "1"]);
});

test("keeps the writes that another client made between the batches of an apply", async () => {
  await apply(numbered(200, "1"), "--batches");
  const prototype: Txn = Object.getPrototypeOf(member.client.txn());
  const commit: Txn["commit"] = Reflect.get(prototype, "commit");
  using spy = vi.spyOn(prototype, "commit");
  spy.mockImplementation(async function (this: Txn, ...args) {
    const result = await commit.apply(this, args);
    if (result.writes.length === 128)
      for (const key of ["/app/k0", "/app/new"])
        await member.client.keys.set(key, "mine", { prevExist: key !== "/app/new" });
    return result;
  });
  await apply(numbered(200, "2"), "--batches");
  spy.mockRestore();

  expect((await undo()).stderr).toMatch(/\/app\/k0 is left alone[^]*applied 199 changes/);
  expect(await Promise.all(["k0", "k1", "new"].map((name) => valueOf(`/app/${name}`)))).toEqual([
    "mine",
    "1",
    "mine",
  ]);
});

test("escapes control characters in the difference, and gives no advice if it has written nothing", async () => {
  await set({ "/app/a\n\u001b": "1" });
  await member.client.auth.setPassword("root", "secret");
  await member.client.auth.createRole("guest", { read: ["/*"], write: [] });
  await member.client.auth.enable();

  expect((await member.run("undo", "/app", "--dry-run")).stdout).toBe('- /a\\u000a\\u001b "1"\n');
  expect(await undo()).toMatchObject({ exitCode: 4, stderr: expect.not.stringContaining("to continue") });
});

test("leaves a hidden key alone that has changed again", async () => {
  await set({ "/app/a": "1", "/app/_b": "1" });
  const index = await set({ "/app/a": "2", "/app/_b": "2" });
  await set({ "/app/_b": "3" });

  expect((await undo("/app", `--change=${index}`)).stderr).toContain("/app/_b is left alone");
  expect([await valueOf("/app/a"), await valueOf("/app/_b")]).toEqual(["1", "3"]);
});

test("undoing one key needs a permission for that key only, and lists nothing", async () => {
  const good = await set({ "/app/a": "1", "/app/b": "1" });
  await set({ "/app/a": "2", "/app/b": "2" });
  await restrictGuests("/app/a");
  member.requests.length = 0;

  expect(await undo("/app/a")).toMatchObject({ exitCode: 0, stdout: '- /a "2"\n+ /a "1"\n' });
  await member.client.keys.delete("/app/a");
  expect(await member.run("rollback", "/app/a", "--to", good)).toMatchObject({
    exitCode: 0,
    stdout: '+ /a "1"\n',
  });
  expect(member.requests.filter((url) => /\/kv\/(list|files)|recursive=true/.test(url))).toEqual([]);
  expect(await undo("/app")).toMatchObject({ exitCode: 4, stdout: "" });
});

test("a user restores a deleted directory from the change log, without learning its hidden keys", async () => {
  await set({ "/app/a/b": "1", "/app/_secret": "s" });
  await member.client.keys.delete("/app", { recursive: true });
  await restrictGuests("/app/*");

  const { stdout, stderr } = await undo();

  expect(stdout).toBe('+ /a/b "1"\n');
  expect(stderr).toMatch(/1 hidden key left alone.*as root: kvctl undo \/app --change \d+ --yes/);
  expect(await member.run("history", "/app", "--hidden")).toMatchObject({ exitCode: 1, stdout: "" });
  await set({ "/app/a/b": "mine" });
  await runPrinted(stderr, "as root:", "-u", "root:secret");
  expect([await valueOf("/app/a/b"), await valueOf("/app/_secret")]).toEqual(["mine", "s"]);
});

test("finds a change that the log has lost in the files, which need root", async () => {
  const good = await set({ "/app/a": "1" });
  await member.client.keys.delete("/app", { recursive: true });
  await forget();
  await forget();
  await restrictGuests("/app/*");
  const denied = { exitCode: 4, stdout: "", stderr: expect.stringContaining("run the command as root") };

  expect(await undo()).toMatchObject(denied);
  expect(await member.run("rollback", "/app", "--to", good)).toMatchObject(denied);
  expect(await history("/app", "-u", "root:secret")).toMatchObject([
    { index: good },
    { undoIndex: good, time: expect.any(String) },
  ]);
  expect((await undo("/app", "-u", "root:secret")).stdout).toBe('+ /a "1"\n');
});

test("history shows times, takes a limit, and offers no index that would undo nothing", async () => {
  const indexes = [await set({ "/app/a": "1" }), await set({ "/app/a": "2" })];
  await member.client.keys.set("/app/lock", "1", { ttl: 600 });
  const time = expect.stringMatching(/Z$/);

  expect(await history("/app", "--limit", 2)).toMatchObject([
    { undoIndex: indexes[0], time },
    { undoIndex: null, time },
  ]);
  expect((await member.run("history", "/app", "--limit", 2)).stderr).toBe(
    `history starts after index ${indexes[0]}; for older changes, raise --limit\n`,
  );
  expect(await history("/app", "--limit", 1, "--data-dir", member.dataDir)).toHaveLength(1);
  expect(await history("/app", "--backup", await member.backUp())).toMatchObject([
    { undoIndex: null },
    {},
    {},
  ]);
  expect(await member.run("history", "/app", "--limit", 0)).toMatchObject({ exitCode: 1 });
});

test("restores a deleted directory from the change log after a restart from a snapshot", async () => {
  await member.start({ snapshotCount: 2 });
  await set({ "/app/a/b": "1" });
  await member.client.keys.delete("/app/a", { recursive: true });
  await set({ "/app/c": "1" });
  await member.waitForSnapshot();
  await member.start();
  member.blocked = ["files"];

  expect(await undo("/app/a")).toMatchObject({ exitCode: 0 });
  expect((await member.client.keys.get("/app/a/b")).node.value).toBe("1");
});

test("history offers no index before a deleted directory whose contents it lacks", async () => {
  // The snapshots of 1.2 have no deleted directories.
  using _ = vi.spyOn(Store.prototype, "freezeWithLog").mockImplementation(function (this: Store) {
    return this.freeze();
  });
  await member.start({ snapshotCount: 2 });
  await set({ "/app/a/b": "1" });
  await member.client.keys.delete("/app/a", { recursive: true });
  const last = await set({ "/app/c": "1" });
  await member.waitForSnapshot();
  await member.start();
  member.blocked = ["files"];

  expect(await history("/app")).toMatchObject([
    { undoIndex: null, time: null },
    { undoIndex: null },
    { undoIndex: last - 1 },
  ]);
  await member.client.keys.delete("/app/c");
  expect((await undo("/app/a")).stderr).toContain("lacks the contents of /app/a");
});

test("fails with the cause if a proxy blocks the history", async () => {
  await set({ "/app/a": "1" });
  member.blocked = ["history", "files"];

  expect(await undo()).toMatchObject({
    exitCode: 4,
    stderr: expect.stringMatching(/a proxy does not offer the history/),
  });
});

describe("rollback", () => {
  test("counts an age on the cluster's clock", async () => {
    await member[Symbol.asyncDispose]();
    member = new TestMember();
    member.clockOffsetMs = -3_600_000;
    await member.start();
    await set({ "/app/a": "1" });

    await vi.waitUntil(
      async () => (await member.run("export", "/app/a", "--at", "0s")).stdout.includes('"1"'),
      { timeout: 20_000 },
    );
    expect((await undo()).stderr).toMatch(/was \d+ seconds? ago/);
  });

  test("leaves a queue's items alone, unless --queues is given", async () => {
    const { writes } = await member.client
      .txn()
      .append("/app/jobs/items", "done")
      .set("/app/items/menu", "1")
      .commit();
    const good = await set({ "/app/a": "1" });
    await member.client
      .txn()
      .delete(writes[0]!.key)
      .append("/app/jobs/items", "new")
      .set("/app/items/menu", "2")
      .commit();

    const { stdout, stderr } = await member.run("rollback", "/app", "--to", good);

    expect(stdout).toBe('- /items/menu "2"\n+ /items/menu "1"\n');
    expect(stderr).toContain("2 items of the queue /app/jobs left alone");
    expect((await member.run("rollback", "/app", "--to", good, "--queues")).stdout).toMatch(
      /^\+ .* "done"\n- .* "new"\n$/,
    );
  });

  test("warns instead of asking before it empties the directory, and its advice works", async () => {
    await set({ "/app/a": "1", "/app/b": "1" });
    const before = await exported();
    member.confirm = () => Promise.resolve(false);

    const { stderr } = await member.run("rollback", "/app", "--to", 1);

    expect(stderr).toMatch(/as in 1m\), so the rollback empties it\napplied 2 changes/);
    await runPrinted(stderr, "go back, run:");
    await set({ "/app/a": "2" });
    const { stdout } = await member.run("history", "/app", "--limit", 1);
    await undo("/app", .../roll back with (.*)\)/.exec(stdout)![1]!.split(" "));
    expect(await exported()).toBe(before);
  });

  test("as undo --to, deletes no key that was created during the prompt, and rejects a time in the future", async () => {
    await set({ "/app/a": "1" });
    member.confirm = () => set({ "/app/late": "1" }).then(() => true);

    expect((await member.run("undo", "/app", "--to", 1)).stderr).toContain("written /app/late meanwhile");
    expect([await valueOf("/app/a"), await valueOf("/app/late")]).toEqual(["1", "1"]);
    await vi.waitUntil(async () => (await member.run("export", "/app", "--at", "0s")).exitCode === 0, {
      timeout: 20_000,
    });
    expect((await member.run("rollback", "/app", "--to", "2099-01-01T00:00:00Z")).stderr).toContain(
      "in the future",
    );
  });

  test("makes room by removing directories before it creates others at a full quota", async () => {
    await apply({ ...inDirectories("d", "1"), swapped: { a: "1" }, file: "1" }, "--batches");
    const before = await exported();
    await apply({ ...inDirectories("e", "x".repeat(30)), swapped: "2", file: { a: "2" } }, "--batches");
    const { bytes } = JSON.parse((await member.run("-o", "json", "du", "/app")).stdout);
    await member.run("quota", "set", "/app", bytes);

    expect((await undo()).stderr).toMatch(/\napplied \d+ changes\n$/);
    expect(await exported()).toBe(before);
    expect(await history("/app")).toHaveLength(3);
  });

  test("asks on a terminal before it uses another cluster's files", async () => {
    await using foreign = await new TestMember().start({ initialClusterToken: "other" });
    await foreign.client.keys.set("/app/a", "foreign");
    await set({ "/app/a": "1" });
    member.confirm = () => Promise.resolve(false);

    expect(await member.run("rollback", "/app", "--backup", await foreign.backUp())).toMatchObject({
      exitCode: 1,
    });
    expect(await valueOf("/app/a")).toBe("1");
  });

  test("needs --batches for many changes, except to restore a deleted directory", async () => {
    await apply(numbered(200, "1"), "--batches");
    const [good, before] = [await member.index(), await exported()];
    await apply(numbered(200, "2"), "--batches");

    expect((await member.run("rollback", "/app", "--to", good)).stderr).toContain("pass --batches");
    await member.client.keys.delete("/app", { recursive: true });
    await member.run("rollback", "/app", "--to", good);
    expect(await exported()).toBe(before);
  });

  test.each([
    ["one transaction that frees little", 1, 0],
    ["batches", 300, 300],
  ])("frees space at a full quota in %s", async (_name, count, restoredCount) => {
    await setMany([...filled("a", restoredCount, "x".repeat(50)), ...filled("z", count, "")]);
    const [good, before] = [await member.index(), await exported()];
    await setMany([...filled("a", restoredCount, ""), ...filled("z", count, "x".repeat(60))]);
    await member.run("quota", "set", "/app", 0);

    expect(
      await member.run("rollback", "/app", "--to", good, ...(count > 1 ? ["--batches"] : [])),
    ).toMatchObject({ exitCode: 0 });
    expect(await exported()).toBe(before);
    expect((await undo()).stderr).toContain("quota");
  });
});

test("undoing a new key removes the parents that it created, and keeps an older one", async () => {
  await member.client.keys.setDir("/app/older");
  const before = await exported();
  await set({ "/app/older/newer/a": "1" });

  expect(await undo()).toMatchObject({ exitCode: 0 });
  expect(await exported()).toBe(before);
});

test("reverts no part of an apply whose first batches the change log has lost", async () => {
  member.blocked = ["files"];
  await member.start({ watchHistoryBytes: 0 });
  await apply(numbered(1_200, "1"), "--batches");
  const applied = await exported();

  expect(await undo()).toMatchObject({
    exitCode: 4,
    stderr: expect.stringContaining("began before the history starts"),
  });
  expect(await exported()).toBe(applied);
});

test("does not revert an older change if a proxy truncates the history after it", async () => {
  member.blocked = ["files"];
  await set({ "/app/a": "1" });
  await set({ "/app/b": "cut here" });
  const { prototype } = member.client.constructor;
  const { download } = prototype;
  using spy = vi.spyOn(prototype, "download");
  spy.mockImplementation(async function* (this: unknown, ...args: unknown[]) {
    const chunks = [];
    for await (const chunk of download.apply(this, args)) chunks.push(chunk);
    yield Buffer.from(String(Buffer.concat(chunks)).replace(/^.*cut here[^]*/m, ""));
  });

  expect(await undo()).toMatchObject({ exitCode: 4, stderr: expect.stringContaining("incomplete history") });
  expect(await valueOf("/app/a")).toBe("1");
});

test.each([
  ["a deleted directory", { a: numbered(200, "1"), b: "1" }, { b: "1" }],
  ["a new directory", { b: "1" }, { a: numbered(200, "1"), b: "1" }],
  [
    "swaps",
    { a: "1", b: { y: "1" }, c: numbered(200, "1") },
    { a: { x: "2" }, b: "2", c: numbered(200, "2") },
  ],
])("an interrupted undo of %s can go back, continue, and go back again", async (_case, good, bad) => {
  await apply(good, "--batches");
  const before = await exported();
  await apply(bad, "--batches");
  const after = await exported();
  const stderr = await interruptedUndo();

  for (const state of [after, before, after]) {
    expect(await runPrinted(stderr, state === after ? "go back, run:" : "continue, run:")).not.toContain(
      "Warning",
    );
    expect(await exported()).toBe(state);
  }
});

test("repeating an interrupted undo continues it, also after another client's write", async () => {
  await apply(numbered(300, "1"), "--batches");
  await apply(numbered(300, "2"), "--batches");
  await interruptedUndo();
  await set({ "/app/status": "mine" });
  await interruptedUndo();

  expect((await undo()).stderr).toMatch(/continuing[^]*applied 46 changes/);
  expect(await exported()).not.toContain('"2"');
  expect([await valueOf("/app/status"), await valueOf("/app/_kvctl-undo")]).toEqual(["mine", undefined]);
});

test("an import at level 0 is one change", async () => {
  await member[Symbol.asyncDispose]();
  member = await new TestMember().start({ featureLevel: 0 });
  const file = join(member.dataDir, "..", "keys.json");
  writeFileSync(file, JSON.stringify(filled("k", 270, "1").map(([key, value]) => ({ key, value }))));
  await member.run("import", "--file", file);

  expect((await undo("/app", "--dry-run")).stderr).toContain("270 changes");
});

test("continuing keeps a value that another client wrote again between the undo's batches", async () => {
  await apply(numbered(300, "1"), "--batches");
  await apply(numbered(300, "2"), "--batches");
  const stderr = await interruptedUndo(2, () => member.client.keys.set("/app/k0", "2"));

  expect(await runPrinted(stderr, "continue, run:")).toContain("/app/k0 is left alone");
  expect([await valueOf("/app/k0"), await valueOf("/app/k99")]).toEqual(["2", "1"]);
});

test("the command for a queue's items reverts only those of the change", async () => {
  await member.client.txn().set("/app/a", "1").append("/app/jobs/items", "bad").commit();
  const { stderr } = await undo();
  await member.client.txn().set("/app/a", "mine").append("/app/jobs/items", "new").commit();

  await runPrinted(stderr, "too, run");

  expect((await exported()).match(/mine|bad|new/g)).toEqual(["mine", "new"]);
});

test.each([
  [["--to", "1", "--change", "1"], 1, "cannot be used with --change"],
  [["--since", "1h"], 1, "applies to the list"],
  [["--queues"], 1, "requires --change"],
  [["--redo", "1"], 1, "requires --change"],
  [["--change", "999"], 4, "no change at index 999"],
])("rejects %j", async (flags, exitCode, text) => {
  await set({ "/app/a": "1" });

  expect(await undo("/app", ...flags)).toMatchObject({ exitCode, stderr: expect.stringContaining(text) });
});

test("escapes key names in warnings and errors", async () => {
  const key = "/app/a\nb";
  const escaped = String.raw`/app/a\u000ab`;
  expect((await undo(key)).stderr).toContain(`${escaped} has no change`);
  expect((await member.run("rollback", `${key}/c`, "--to", 1)).stderr).toContain(
    `${escaped}/c did not exist`,
  );
  const good = await set({ [key]: "1" });
  member.confirm = () => set({ [key]: "2" }).then(() => true);
  expect((await member.run("undo", "/app")).stderr).toContain(`${escaped} is left alone`);
  const { node } = await member.client.keys.set(key, "3", { ttl: 600 });
  expect((await member.run("rollback", "/app", "--to", good)).stderr).toContain(`${escaped} is not restored`);
  expect((await member.run("rollback", key, "--to", node.modifiedIndex)).stderr).toContain(
    `${escaped} had a TTL`,
  );
});

test("at level 0, going back includes the single writes that no mark has joined", async () => {
  await member[Symbol.asyncDispose]();
  member = await new TestMember().start({ featureLevel: 0 });
  await apply(numbered(5, "1"), "--batches");
  await apply(numbered(5, "2"), "--batches");
  const after = await exported();
  const prototype: typeof member.client.keys = Object.getPrototypeOf(member.client.keys);
  const write: typeof prototype.set = Reflect.get(prototype, "set");
  using spy = vi.spyOn(prototype, "set");
  spy.mockImplementation(function (this: unknown, ...args) {
    return args[0] === "/app/k3" ? Promise.reject(failure("interrupted")) : write.apply(this, args);
  });
  const { stderr } = await undo();
  spy.mockRestore();

  expect(await runPrinted(stderr, "go back, run:")).toContain("applied 3 changes");
  expect(await exported()).toBe(after);
});

test("an interrupted undo is not continued after a later apply", async () => {
  await apply(numbered(200, "1"), "--batches");
  await interruptedUndo();
  const before = await exported();
  await apply({ a: "1" });

  expect((await undo()).stderr).not.toContain("continuing");
  expect(await exported()).toBe(before);
});
