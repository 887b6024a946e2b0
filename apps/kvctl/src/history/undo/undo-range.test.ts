// Runs `undo` on the changes of programs that write one key per request, and checks the commands that kvctl prints.

import * as fc from "fast-check";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { sampled } from "../../../../../testing/support/sampled.mjs";
import { askOnTerminal } from "../../io/stdin.ts";
import { isWithin } from "../../tree/key-path.ts";
import { del, put, V3Member } from "../../../test/support/member.ts";

vi.mock("../../io/stdin.ts", { spy: true });

let member: V3Member;

beforeEach(async () => void (member = await new V3Member().start()));
afterEach(() => member[Symbol.asyncDispose]());

const names = (prefix: string, length: number): string[] => Array.from({ length }, (_, at) => prefix + at);
const fill = (keys: readonly string[], value = "old") => member.commit(...keys.map((key) => put(key, value)));
const run = (command: string, ...flags: string[]) => member.run(...command.split(" ").slice(1), ...flags);

async function eachAlone(operations: readonly ReturnType<typeof put>[]): Promise<string> {
  const indexes: number[] = [];
  for (const operation of operations) indexes.push(await member.commit(operation));
  return `${indexes[0]}..${indexes.at(-1)}`;
}

async function list(
  ...flags: string[]
): Promise<{ index?: number | string; summary: string; command: string }[]> {
  const { stdout } = await member.run("undo", "-o", "json", ...flags);
  return stdout.split("\n").flatMap((line) => (line === "" ? [] : JSON.parse(line)));
}

/** Returns the lines that `--dry-run` prints for a command, as verbs by the end of the key. */
async function planOf(command: string): Promise<{ key: string; verb: string }[]> {
  const { stdout } = await run(command, "--dry-run", "-o", "json");
  const changes = stdout.split("\n").flatMap((line) => (line === "" ? [] : JSON.parse(line)));
  return changes
    .filter(({ before, after }) => (before ?? after).dir !== true)
    .map(({ key, before, after }) => ({
      key,
      verb: after === null ? "created" : before === null ? "deleted" : "changed",
    }));
}

test("one command restores a program's deletions, and keeps all other writes", async () => {
  const secrets = [...names("/vault/logical/a/meta/", 20), ...names("/vault/logical/a/data/", 20)];
  await fill([...secrets, "/vault/logical/b/x", "/vault/core/mounts"]);
  const before = await member.values();
  for (const [at, key] of secrets.entries()) {
    await member.commit(del(key));
    if (at % 7 === 0) await member.commit(put("/vault/core/mounts", String(at)));
  }
  await member.commit(put("/vault/logical/b/x", "new"));
  await member.commit(put(secrets[3]!, "again"));

  const line = (await list()).find(({ summary }) => summary === "deleted 40 keys under /vault/logical/a");

  expect(line?.command).toMatch(
    /^kvctl undo \/vault\/logical\/a --change \d+\.\.\d+ --endpoints=\S+ --no-sync$/,
  );
  expect(await member.revert(...line!.command.split(" ").slice(1))).toContain("applied 39 changes");
  const kept = { "/vault/core/mounts": "35", "/vault/logical/b/x": "new", [secrets[3]!]: "again" };
  expect(await member.values()).toEqual({ ...before, ...kept });
});

test("a printed command reverts only what its line describes", { timeout: 120_000 }, async () => {
  const write = fc.record({
    directory: fc.constantFrom("/a", "/a/x", "/a/y", "/b"),
    from: fc.nat(3),
    count: fc.constantFrom(1, 1, 2, 6, 6, 7),
    value: fc.constantFrom("1", "2", null, null),
    isTxn: fc.constantFrom(false, false, false, true),
  });
  // The loops of one group run concurrently.
  const groups = fc.array(fc.array(write, { minLength: 1, maxLength: 2 }), { minLength: 2, maxLength: 5 });
  let rangeCount = 0;
  const property = fc.property(groups, async (generated) => {
    await member[Symbol.asyncDispose]();
    member = await new V3Member().start();
    await fill(["/a", "/a/x", "/a/y", "/b"].flatMap((directory) => names(`${directory}/k`, 8)));
    for (const group of generated) {
      const loops = group.map(({ directory, from, count, value, isTxn }) => {
        const keys = names(`${directory}/k`, from + count).slice(from);
        const operations = keys.map((key) => (value === null ? del(key) : put(key, value)));
        return isTxn ? [[...operations, put("/c/other", String(count))]] : operations.map((one) => [one]);
      });
      for (let at = 0; at < 7; at++)
        for (const loop of loops) if (at < loop.length) await member.commit(...loop[at]!);
    }
    const lines = await list("--limit", "100");
    const { stderr } = await member.run("undo", "/a", "--dry-run");
    for (const [, summary, command] of stderr.matchAll(/(?:that|last one) (.*); to revert it, run: (.*)/g))
      lines.push({ summary: summary!, command: command! });

    for (const { summary, command } of lines) {
      const [, verb, count = "1", path] = /^(\w+) (?:(\d+) keys under )?(\S+)$/.exec(summary)!;
      const plan = await planOf(command);
      const isRange = command.includes("..");
      rangeCount += Number(isRange);
      expect(plan.length, `${summary}: ${command}`).toBeLessThanOrEqual(Number(count));
      if (verb !== "changed" || isRange) expect(plan.filter((one) => one.verb !== verb)).toEqual([]);
      const [, root] = /undo (\/\S*)/.exec(command) ?? [];
      if (root !== undefined && path !== "/")
        expect(plan.filter(({ key }) => !isWithin(root + key, path!))).toEqual([]);
    }
    // Nothing has been written since the newest change, so its command does all that the line says.
    const [, count = "1"] = /(\d+) keys/.exec(lines[0]!.summary) ?? [];
    expect(await planOf(lines[0]!.command)).toHaveLength(Number(count));
  });
  await fc.assert(property, { numRuns: sampled(40) });
  expect(rangeCount).toBeGreaterThan(0);
});

test("history and the warnings of a path print commands that stay within that path", async () => {
  await fill([...names("/app/", 5), "/other"]);
  await member.commit(del("/app/", "/app0"), del("/other"));
  await member.commit(put("/app/new", ""));

  const { stdout } = await member.run("history", "/app");
  const { stderr } = await member.run("undo", "/app", "--dry-run");

  const offered = /delete \(roll back with --to \d+\); to revert it: (kvctl undo --change .*)/.exec(
    stdout,
  )![1]!;
  for (const command of [offered, /run: (.*)/.exec(stderr)![1]!])
    expect(await planOf(command)).toEqual(names("/", 5).map((key) => ({ key, verb: "deleted" })));
});

describe("a range", () => {
  test("reverts the net effect of its changes, including both ends", async () => {
    await fill(["/app/a", "/app/b", "/app/c"]);
    await member.commit(put("/app/before", "kept"));
    const range = await eachAlone([
      put("/app/a", "1"),
      put("/app/a", "2"),
      put("/app/new", ""),
      put("/other", "kept"),
      del("/app/b"),
    ]);
    await member.commit(del("/app/c"));

    await member.revert("undo", "/app", "--change", range);

    expect(await member.values()).toEqual({
      "/app/a": "old",
      "/app/b": "old",
      "/app/before": "kept",
      "/other": "kept",
    });
  });

  test("keeps a registration within it, and a later conditional write of the same value", async () => {
    await fill(["/app/a", "/app/b"]);
    const lease = await member.grant();
    const range = await eachAlone([put("/app/a", "1"), put("/app/service", "up", lease), put("/app/b", "1")]);
    await member.client.keys.set("/app/a", "2", { prevValue: "1" });
    await member.client.keys.set("/app/a", "1", { prevValue: "2" });

    const stderr = await member.revert("undo", "--change", range);

    expect(stderr).not.toContain("service");
    expect(await member.values()).toEqual({ "/app/a": "1", "/app/b": "old", "/app/service": "up" });
  });

  test("with a path prints no command that reverts the other paths' changes of that time", async () => {
    await fill(["/app/a", "/app/b", "/other", "/unrelated"]);
    const first = await member.commit(put("/app/a", "1"), put("/other", "1"));
    await member.commit(put("/unrelated", "1"));
    const last = await member.commit(put("/app/b", "1"));

    const stderr = await member.revert("undo", "/app", "--change", `${first}..${last}`);

    expect(stderr).not.toContain("kvctl undo --change");
  });

  test("can be reverted again after its undo was undone", async () => {
    await fill(names("/app/", 6));
    const range = await eachAlone(names("/app/", 5).map((key) => del(key)));
    await member.revert("undo", "/app", "--change", range);
    await member.revert("undo", "/app");

    expect(await member.revert("undo", "/app", "--change", range)).toContain("applied 5 changes");
  });

  test("changes nothing if the history lacks its start", async () => {
    await member.start({ watchHistoryBytes: 0 });
    member.blocked = ["files"];
    const first = await member.commit(put("/app/a", "1"));
    for (const prefix of names("/filler/", 9)) await fill(names(`${prefix}/`, 128));
    const last = await member.commit(put("/app/b", "1"));

    const { exitCode, stderr } = await member.run("undo", "/app", "--change", `${first}..${last}`, "--yes");

    expect([exitCode, await member.index()]).toEqual([4, last]);
    expect(stderr).toContain("the history starts after index");
  });

  test.each(["9..3", "3..", "..3", "1...3", "1..2..3", "1-3", "a"])("%s is rejected", async (text) => {
    const { exitCode, stderr } = await member.run("undo", "--change", text, "--yes");

    expect([exitCode, stderr]).toEqual([1, expect.stringContaining("FIRST..LAST in ascending order")]);
  });
});

describe("the list", () => {
  test("names a burst by its range, and other changes by their index", async () => {
    const filled = await fill(names("/app/", 5));
    const before = await member.values();
    const range = await eachAlone(names("/app/", 5).map((key) => del(key)));

    expect((await list()).map(({ index }) => index)).toEqual([range, filled]);
    expect((await member.run("undo")).stdout).toContain(`  ${range}  deleted 5 keys`);
    member.confirm = () => Promise.resolve(true);
    vi.mocked(askOnTerminal).mockResolvedValueOnce(range);
    await member.run("undo");
    expect(await member.values()).toEqual(before);
  });

  test.each([[[]], [["/app"]]])(
    "with %j, --change warns about each step of a burst, and only those",
    async (path) => {
      const keys = names("/app/", 5);
      const filled = await fill([...keys, "/other"]);
      const steps = [await member.commit(del(keys[0]!))];
      const unrelated = await member.commit(del("/other"));
      for (const key of keys.slice(1)) steps.push(await member.commit(del(key)));
      const range = `${steps[0]}..${steps.at(-1)}`;
      const warning = `part of a burst that deleted 5 keys under /app; to revert it, run: kvctl undo /app --change ${range} ${member.targetFlags}`;

      for (const name of [filled, unrelated, range, ...steps]) {
        const { stderr } = await member.run("undo", ...path, "--change", name, "--dry-run");

        expect(/part of a burst.*/.exec(stderr)?.[0]).toBe(
          steps.includes(Number(name)) ? warning : undefined,
        );
      }
    },
  );

  test("separates concurrent loops, and a loop after a pause", async () => {
    await fill([...names("/app/a/", 12), ...names("/app/b/", 6)]);
    await eachAlone(names("", 6).flatMap((at) => [del(`/app/a/${at}`), del(`/app/b/${at}`)]));
    const { stdout } = await member.run("undo");
    expect(stdout.match(/deleted.*?(?= {2})/g)).toEqual([
      "deleted 6 keys under /app/b",
      "deleted 6 keys under /app/a",
    ]);

    await vi.waitFor(
      async () => expect((await member.run("undo")).stdout).toMatch(/^[1-9]\d* seconds? .*deleted 6/m),
      20_000,
    );
    member.clockOffsetMs = 5_000;
    await eachAlone(
      names("/app/a/", 12)
        .slice(7)
        .map((key) => del(key)),
    );

    expect((await list())[0]!.summary).toBe("deleted 5 keys under /app/a");
  });

  test("says that a burst may be longer if the history starts within it", async () => {
    await member.start({ watchHistoryBytes: 0 });
    member.blocked = ["files"];
    const keys = names("/app/", 1_100);
    for (let at = 0; at < keys.length; at += 100) await fill(keys.slice(at, at + 100));
    await Promise.all(keys.map((key) => member.commit(del(key))));

    expect((await list())[0]!.summary).toMatch(/^deleted at least \d+ keys under \/app$/);
  });

  test("keeps an overwritten value among many routine deletions", async () => {
    const jobs = names("/job-", 40).map((name) => `${name}/state`);
    await fill([...jobs, "/config/url"]);
    await member.commit(put("/config/url", "wrong"));
    await eachAlone(jobs.map((key) => del(key)));

    expect((await list()).map(({ summary }) => summary)).toContain("changed /config/url");
  });

  test("reverts a picked burst only in its directory", async () => {
    await fill(names("/app/", 5));
    await eachAlone(names("/app/", 5).flatMap((key) => [put("/status", key), del(key)]));
    member.confirm = () => Promise.resolve(true);
    vi.mocked(askOnTerminal).mockResolvedValueOnce("1");

    await member.run("undo");

    expect(await member.values()).toMatchObject({ "/app/0": "old", "/app/4": "old", "/status": "/app/4" });
  });

  test("offers no range in a directory that the user may not write as a whole", async () => {
    await fill(names("/app/own-", 5));
    await eachAlone(names("/app/own-", 5).map((key) => del(key)));
    const { auth } = member.client;
    await auth.setPassword("root", "secret");
    await auth.createRole("guest", { read: ["/app/own-*"], write: ["/app/own-*"] });
    await auth.enable();

    expect((await list()).filter(({ summary }) => summary.startsWith("deleted"))).toHaveLength(5);
  });
});

test("the confirmation fits on a screen, and JSON has everything", async () => {
  const keys = names("/app/k", 100);
  const long = "x".repeat(5_000);
  await member.commit(...keys.map((key) => put(key, `${long}old`)), put("/app/a", "\u0000\udcff"));
  await member.commit(...keys.map((key) => put(key, `${long}new`)), del("/app/a"), put("/app/z", ""));
  const index = await member.index();
  await fill(keys.slice(90), "later");
  member.confirm = () => Promise.resolve(false);

  const { stdout, stderr } = await member.run("undo", "--change", index);
  const json = await member.run("undo", "--change", index, "-o", "json");

  const lines = (stdout + stderr).split("\n");
  expect(lines.length).toBeLessThan(24);
  expect(stdout).toContain("+ /a (binary, 2 bytes)\n");
  expect(stdout).toContain('+ /k0 ..."xxxxxxxxxxold" (5003 bytes)\n');
  expect(stderr).toContain("and 83 more to overwrite, 1 more to delete; --dry-run prints all changes");
  expect(json.stdout.split(`${long}old`)).toHaveLength(91);
  expect((await member.run("undo", "--change", index, "--dry-run")).stdout.split("\n")).toHaveLength(183);
});
