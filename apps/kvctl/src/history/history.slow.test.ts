// Runs `history`, `export --at` and `rollback` against a member and its files.

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { TestMember } from "../../test/support/member.ts";

let member: TestMember;

beforeEach(async () => void (member = await new TestMember().start()));
afterEach(() => member[Symbol.asyncDispose]());

async function set(values: Readonly<Record<string, string>>): Promise<number> {
  const txn = member.client.txn();
  for (const [key, value] of Object.entries(values)) txn.set(key, value);
  return (await txn.commit()).index;
}

const files = (): string[] => ["--data-dir", member.dataDir];
const exported = async (): Promise<string> => (await member.run("export", "/app")).stdout;
const failed = (message: RegExp): object => ({
  exitCode: 4,
  stdout: "",
  stderr: expect.stringMatching(message),
});

describe.each([
  ["a change log", ["files"], () => []],
  ["a member's files", ["history"], () => []],
  ["a data directory", [], files],
])("from %s", (_name, blocked, source) => {
  beforeEach(() => void (member.blocked = blocked));
  const rollBack = (key: string, to: number) => member.run("rollback", key, "--to", to, ...source());

  test("history groups applied changes by transaction, and names the index that undoes them", async () => {
    const first = await set({ "/app/a": "1" });
    await expect(member.client.keys.set("/app/a", "rejected", { prevValue: "0" })).rejects.toThrow(
      "Compare failed",
    );
    const { index } = await member.client
      .txn()
      .delete("/app/a")
      .set("/app/b", "\udcff")
      .set("/other", "")
      .commit();

    const { stdout, stderr } = await member.run("history", "/app", "--limit", 9, ...source());
    const json = await member.run("-o", "json", "history", "/app/b", ...source());

    const hasUndo = source().length === 0;
    const undo = (at: number): string =>
      hasUndo ? `; to revert it: kvctl undo --change ${at} /app ${member.targetFlags}` : "";
    expect(stderr).toBe("history starts after index 0\n");
    expect(stdout.replaceAll(/ at \S+Z/g, "").split("\n")).toEqual([
      `index ${first}: set (roll back with --to ${first - 1})${undo(first)}`,
      '+ /app/a "1"',
      `index ${index}: delete, set (roll back with --to ${index - 3})${undo(index)}`,
      '- /app/a "1"',
      '+ /app/b "\\udcff"',
      "",
    ]);
    expect(JSON.parse(json.stdout)).toMatchObject({
      index,
      changes: [{ before: null, after: { valueBase64: "/w==" } }],
    });
  });

  test("a rollback restores the state, and can be rolled back", async () => {
    const good = await set({ "/app/a": "\ufffd", "/app/b": "\udcfe" });
    const before = await exported();
    await member.client.txn().set("/app/a", "\udcff").delete("/app/b").set("/app/new/c", "3").commit();
    await member.client.keys.setDir("/app/empty");
    const after = await exported();

    const preview = await member.run("rollback", "/app", "--to", good, "--dry-run", ...source());
    expect(await exported()).toBe(after);
    const { stdout, stderr } = await member.run("rollback", "/app", "--to", good, ...source());
    expect([await exported(), stdout]).toEqual([before, preview.stdout]);
    await member.run("rollback", "/app", "--to", /--to (\d+)/.exec(stderr)![1]!, ...source());
    expect(await exported()).toBe(after);
  });

  test("a rollback of one key keeps its siblings", async () => {
    const good = await set({ "/app/a": "1" });
    await set({ "/app/a": "2", "/app/ab": "2" });

    expect((await member.run("rollback", "/app/a", "--to", good, ...source())).stdout).toBe(
      '- /a "2"\n+ /a "1"\n',
    );
    expect((await member.run("rollback", "/app/ab", "--to", good, ...source())).stdout).toBe('- /ab "2"\n');
  });

  test("a rollback neither revives nor changes keys with a TTL or lease", async () => {
    const { keys } = member.client;
    const lease = (await member.run("lease", "grant", 600)).stdout.trim();
    await keys.set("/app/revoked", "1", { lease });
    await keys.set("/app/then", "1", { ttl: 600 });
    const good = await set({ "/app/now": "1" });
    await member.run("lease", "revoke", lease);
    await keys.set("/app/then", "2");
    for (const key of ["/app/now", "/app/new"]) await keys.set(key, "2", { ttl: 600 });

    const { stderr } = await member.run("rollback", "/app", "--to", good, ...source());

    expect(stderr).toMatch(/2 keys with a TTL or lease omitted\n.*\/app\/now is not restored.*\nno changes/);
  });

  test("a rollback recreates the named directory if it was empty", async () => {
    const { node } = await member.client.keys.setDir("/app/empty");
    await member.client.keys.delete("/app/empty", { dir: true });
    await set({ "/app/sibling": "1" });

    expect((await rollBack("/app/empty", node.modifiedIndex)).stdout).toBe("+ /empty/\n");
  });

  test("a rollback fails while the named directory has a TTL", async () => {
    const good = await set({ "/app/a": "1" });
    await member.run("updatedir", "/app", "--ttl", 600);

    expect(await rollBack("/app", good)).toEqual(failed(/now has a TTL/));
    await member.run("updatedir", "/app", "--ttl", 0);
    expect((await rollBack("/app", good)).stderr).toBe("no changes\n");
  });

  test("rejects an index inside a transaction, a future index and an unknown directory", async () => {
    const index = await set({ "/app/a": "1", "/app/b": "1" });

    expect(await rollBack("/app", index - 1)).toEqual(failed(/inside a transaction/));
    expect(await rollBack("/app", index + 99)).toEqual(failed(/is ahead|WAL ends/));
    expect(await rollBack("/typo", index)).toEqual(failed(/did not exist/));
  });
});

test("the undo index includes a write that arrives while the rollback prepares", async () => {
  const good = await set({ "/app/a": "1" });
  const { keys } = member.client;
  const getMany = keys.getMany.bind(keys);
  using spy = vi.spyOn(Object.getPrototypeOf(keys) as typeof keys, "getMany");
  spy.mockImplementationOnce(async (...args) => {
    await set({ "/app/a": "concurrent" });
    return getMany(...args);
  });

  const { stderr } = await member.run("rollback", "/app", "--to", good, ...files());
  await member.run("rollback", "/app", "--to", /--to (\d+)/.exec(stderr)![1]!);

  expect(await exported()).toContain("concurrent");
});

test.each(["--batches", "--batches --hidden"])(
  "a rollback %s that fails halfway prints its undo index",
  async (flags) => {
    const good = await set({ "/app/a": "1" });
    await member.client.keys.delete("/app/a");
    // No listing has a mark, so the directory unexpectedly cannot be removed.
    const bad = await set({ "/app/a/b": "2", "/app/a/_apply": "" });

    const { stderr } = await member.run("rollback", "/app", "--to", good, ...flags.split(" "));

    expect(stderr).toContain(
      `to continue, run: kvctl rollback /app --to ${good} ${flags} ${member.targetFlags}\n` +
        `to go back, run: kvctl rollback /app --to ${bad} ${flags} ${member.targetFlags}\n` +
        `both commands also revert what other clients have written to /app since\nundo with --to ${bad}\n`,
    );
  },
);

test("restores a deleted directory from the data directory if a proxy blocks the history", async () => {
  member.blocked = ["history", "files"];
  const good = await set({ "/app/a": "1", "/app/_b": "2" });
  await member.client.keys.delete("/app", { recursive: true });

  expect(await member.run("rollback", "/app", "--to", good)).toEqual(
    failed(/not offer the history.*--data-dir/),
  );
  expect((await member.run("rollback", "/app", "--to", good, ...files())).stdout).toBe(
    '+ /_b "2"\n+ /a "1"\n',
  );
});

test("reports where the server's history starts, and `data inspect --log` omits no key", async () => {
  member.blocked = ["files"];
  await member.start({ watchHistoryBytes: 0 });
  const good = await set({ "/app/a": "1" });
  await set({ "/app/a": "2" });
  const others = Object.fromEntries(Array.from({ length: 128 }, (_, i) => [`/other/${i}`, ""]));
  for (let round = 0; round < 8; round++) await set(others);

  expect((await member.run("history", "/app")).stderr).toMatch(/starts after index [1-9]/);
  expect(await member.run("export", "/app", "--at", good)).toEqual(
    failed(/change log of \/app starts at.*--data-dir/),
  );
  expect((await member.run("data", "inspect", "--log", member.dataDir)).stdout).toContain("/other/127");
});

test("the files show the refresh that gave a key a TTL, but no heartbeats", async () => {
  const good = await set({ "/app/a": "1" });
  for (const ttl of [600, 700]) await member.client.keys.refresh("/app/a", ttl);

  const { stdout } = await member.run("history", "/app", ...files());

  expect(stdout.match(/--to \d+/g)).toEqual([`--to ${good - 1}`, `--to ${good}`]);
});

test("a rollback needs only a permission for DIR/*", async () => {
  const good = await set({ "/app/a": "1" });
  await set({ "/app/a": "2" });
  const { auth } = member.client;
  await auth.setPassword("root", "secret");
  await auth.createRole("guest", { read: ["/app/*"], write: ["/app/*"] });
  await auth.enable();

  expect((await member.run("rollback", "/app", "--to", good)).stderr).toContain("applied 1 change");
  expect(await member.run("history", "/")).toMatchObject({ exitCode: 4, stdout: "" });
});

test("prints no state after a corrupt record", async () => {
  await set({ "/app/a": "intact" });
  const index = await set({ "/app/b": "1" });
  await member.stop();
  const wal = join(member.dataDir, "member/wal");
  const file = join(
    wal,
    readdirSync(wal).findLast((name) => name.endsWith(".wal"))!,
  );
  writeFileSync(file, readFileSync(file, "latin1").replace("intact", "broken"), "latin1");

  expect(await member.run("export", "/app", "--at", index, ...files())).toEqual(failed(/another member/));
  expect(await member.run("history", "/app", ...files())).toEqual(failed(/incomplete/));
});

test("reads both sides of a recovery, but never replays across it", async () => {
  const before = await set({ "/app/a": "1" });
  await member.index();
  await member.start({ forceNewCluster: true });
  const after = await set({ "/app/a": "2" });
  const at = (index: number) => member.run("export", "/app/a", "--at", index, ...files());

  expect((await at(before)).stdout).toContain('"1"');
  expect((await at(after)).stdout).toContain('"2"');
  expect(await at(before + 2)).toEqual(failed(/cannot be replayed/));
  expect((await member.run("history", "/app", ...files())).stderr).toContain("has a gap");
});

test("rejects a backup of another cluster or term", async () => {
  await using foreign = await new TestMember().start({ initialClusterToken: "other" });
  await using twin = await (await new TestMember().start()).start();
  const backups = [await foreign.backUp(), await twin.backUp()];
  const [ofForeign, ofTwin] = await Promise.all(
    backups.map((file) => member.run("export", "--at", 1, "--backup", file, ...files())),
  );

  expect(ofForeign).toEqual(failed(/backup is of cluster/));
  expect(ofTwin).toEqual(failed(/backup's last entry/));
});

/** Appends a job, always with the same write ID, and returns the response's status. */
async function append({ client }: TestMember): Promise<number> {
  const request = { method: "POST", headers: { "x-kv-write-id": "repeated" } };
  return (await fetch(`${client.endpoints[0]}/v2/keys/app/queue?value=job`, request)).status;
}

test("a replay from a backup applies a session's later writes, and skips the repeat of an earlier one", async () => {
  await set({ "/app/a": "before" });
  await append(member);
  const backup = await member.backUp();
  await append(member);
  const index = await set({ "/app/a": "after" });
  const expected = await exported();
  await set({ "/app/a": "latest" });
  await set({ "/app/b": "latest" });

  const { stdout } = await member.run("export", "/app", "--at", index, ...files(), "--backup", backup);

  expect(stdout).toBe(expected);
  expect(stdout.match(/"job"|"after"/g)).toEqual(['"after"', '"job"']);
});

test("a restore forgets the write IDs in its backup", async () => {
  await append(member);
  await using restored = new TestMember();
  await member.run("restore", await member.backUp(), "--data-dir", restored.dataDir);
  await restored.start();

  expect(await append(restored)).toBe(201);
  expect((await restored.client.keys.get("/app/queue")).node.nodes).toHaveLength(2);
});
