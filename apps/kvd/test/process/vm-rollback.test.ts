// Virtual machines that were all restored from their images, which are of different moments. The members agree on what a
// majority has, and for once that may lack what was acknowledged: docs/guide/recovery.md says in which order they start.

import { cp, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { expect, test } from "vitest";
import { startCluster, type TestCluster } from "./harness/cluster.ts";
import { get, put } from "./harness/keys.ts";
import { IS_PUBLISHED, type Member } from "./harness/member.ts";
import { outputOf } from "./harness/programs.ts";
import { until } from "./harness/until.ts";

const KVCTL = join(import.meta.dirname, "..", "..", "kvctl", "dist", "main.js");

/**
 * Makes an image of one member after the other, each with a key more, and sets all back to them. They run meanwhile: all
 * that is there is one file, which only grows.
 */
async function setBack({ members }: TestCluster): Promise<void> {
  for (const { name, clientUrl, dataDir, dir } of members) {
    await put(clientUrl, `/${name}`, "1");
    await put(clientUrl, "/more", "1"); // with this the log says that the one before is agreed on
    await cp(dataDir, join(dir, "image"), { recursive: true });
  }
  await Promise.all(members.map((member) => member.crash()));
  for (const { dataDir, dir } of members) {
    await rm(dataDir, { recursive: true });
    await rename(join(dir, "image"), dataDir);
  }
}

function three({ members }: TestCluster): readonly [Member, Member, Member] {
  const [oldest, older, newest] = members;
  if (oldest === undefined || older === undefined || newest === undefined) throw new Error("no members");
  return [oldest, older, newest];
}

test("the newest one first, then another one, then the rest: nothing that it has is lost", async () => {
  await using cluster = await startCluster(3);
  await setBack(cluster);
  const [oldest, older, newest] = three(cluster);

  newest.spawn();
  await oldest.start();
  await older.start();

  for (const { clientUrl } of cluster.members)
    expect(await until("the last write", () => get(clientUrl, `/${newest.name}`))).toMatchObject({
      value: "1",
    });
});

test("after the older ones have agreed, the newest one stops, says what it has, and still has it", async () => {
  await using cluster = await startCluster(3);
  await setBack(cluster);
  const [oldest, older, newest] = three(cluster);
  await Promise.all([oldest.start(), older.start()]);
  await put(oldest.clientUrl, "/after", "1");

  const late = newest.spawn();

  expect(await late.exit()).toStrictEqual({ code: 1, signal: null });
  expect(late.log).not.toMatch(IS_PUBLISHED);
  expect(late.log).toMatch(/ C \| etcdmain: entry \d+ .*this one has writes that they lack/);
  const words = ["export", "--data-dir", newest.dataDir, `/${newest.name}`];
  expect(await outputOf(process.execPath, [KVCTL, ...words])).toContain(`"key":"","value":"1"`);
});
