// Checks that `undo` passes over the removal of a lock's directory, and of no other directory.

import { expect, test } from "vitest";
import { lock } from "@kv/client";
import type { Client } from "@kv/client";
import { TestMember } from "../../../test/support/member.ts";
import type { KeyChange } from "../past.ts";
import { RecentChanges } from "./recent-changes.ts";

/** Takes and releases a lock, and waits until its directory is removed. */
async function useLock(client: Client, name: string): Promise<void> {
  await (await lock(client, name, { ttl: 60 })).release();
  await expect.poll(() => client.keys.find(name), { interval: 2, timeout: 4_000 }).toBeNull();
}

test.each([0, 3] as const)(
  "at level %i, undo passes over the removal of a lock's directory",
  async (featureLevel) => {
    await using member = await new TestMember().start({ featureLevel });
    await member.client.keys.set("/app/color", "green");
    await member.client.keys.set("/app/color", "red");
    for (const name of ["a", "b"]) await useLock(member.client, `/app/locks/${name}`);

    expect((await member.run("undo")).stdout).not.toContain("locks");
    await member.run("undo", "/app", "--yes");

    expect((await member.client.keys.get("/app/color")).node.value).toBe("green");
  },
);

test("undo restores a directory that was removed after its last ordinary key", async () => {
  await using member = await new TestMember().start();
  await member.client.keys.set("/app/jobs/a", "1");
  await member.client.keys.delete("/app/jobs/a");
  await member.client.keys.delete("/app/jobs", { dir: true });

  await member.run("undo", "/app", "--yes");

  expect((await member.client.keys.get("/app/jobs")).node.nodes ?? []).toEqual([]);
});

test("undo reaches the real change if the change log starts in the middle of a release", async () => {
  await using member = await new TestMember().start({ watchHistoryBytes: 0 });
  const { client } = member;
  await client.keys.set("/app/color", "green");
  await client.keys.set("/app/color", "red");
  await (await lock(client, "/app/first", { ttl: 60, removeEmptyDirectory: false })).release();
  for (let round = 0; round < 9; round++) {
    const txn = client.txn();
    for (let at = 0; at < 128; at++) txn.set(`/filler/${at}`, String(round));
    await txn.commit();
  }
  await client.keys.delete("/app/first", { dir: true });
  await useLock(client, "/app/second");

  expect(await member.run("undo", "/app", "--yes")).toMatchObject({ exitCode: 0 });

  expect((await client.keys.get("/app/color")).node.value).toBe("green");
});

const liveLeasesOf = () => Promise.resolve(new Set<string>());
const USUAL = { hasLocks: true, createdIndex: 10, unixMs: 10_000 as number | null, files: [] as string[] };

test.each([
  ["is a lock's by default", {}, false],
  ["is a lock's at an unknown time", { unixMs: null }, false],
  ["is a change if no lock's directory is removed", { hasLocks: false }, true],
  ["is a change if it is removed later", { unixMs: 10_001 }, true],
  ["is a change if the history has its creation", { createdIndex: 11 }, true],
  ["is a change if it has a key", { files: ["/old/a"] }, true],
])("a removed directory at the start of the history %s", async (_, differences, isChange) => {
  const { hasLocks, createdIndex, unixMs, files } = { ...USUAL, ...differences };
  const recent = new RecentChanges({ root: "", hasMoves: false, liveLeasesOf, shortfallOf: () => null });
  const remove = (
    index: number,
    atMs: number | null,
    change: Pick<KeyChange, "key" | "before" | "removal">,
  ) => {
    const changes = [{ index, action: "delete", after: null, ...change }];
    recent.onRevision({ index, undoIndex: index - 1, changes, hiddenCount: 0, isPartial: false }, atMs);
  };
  const before = { value: null, expires: false };
  const contents = new Map(files.map((key) => [key, { value: "1", expires: false }]));
  recent.onStart(10);
  remove(11, 0, { key: "/lock/1", before: { value: "holder", expires: true, isOwned: true } });
  if (hasLocks) remove(12, 0, { key: "/lock", before, removal: { createdIndex: 1, contents: new Map() } });
  remove(13, unixMs, { key: "/old", before, removal: { createdIndex, contents } });

  await recent.finish();

  expect(recent.changes.map(({ revision }) => revision.index)).toEqual(isChange ? [13] : []);
});
