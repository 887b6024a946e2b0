// Restores all members from VM images taken at different times. The majority's log wins, so acknowledged
// writes can be lost unless the members start in the order that docs/operate/disaster-recovery.md gives.

import { cp, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { expect, test } from "vitest";
import { startCluster, type TestCluster } from "../../../../testing/harness/cluster.ts";
import { get, put } from "../../../../testing/harness/keys.ts";
import { IS_PUBLISHED, type Member } from "../../../../testing/harness/member.ts";
import { outputOf } from "../../../../testing/harness/programs.ts";
import { until } from "../../../../testing/harness/until.ts";

const KVCTL = join(import.meta.dirname, "../../../kvctl/dist/main.js");

/**
 * Takes an image of each member in turn, each with one more key, then rolls all of them back. Copying a
 * running member is safe here, because it has a single append-only file.
 */
async function rollBack({ members }: TestCluster): Promise<void> {
  for (const { name, clientUrl, dataDir, dir } of members) {
    await put(clientUrl, `/${name}`, "1");
    await put(clientUrl, "/more", "1"); // persists the commit index of the previous write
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

test("starting the newest image first loses none of its writes", async () => {
  await using cluster = await startCluster(3);
  await rollBack(cluster);
  const [oldest, older, newest] = three(cluster);

  newest.spawn();
  await oldest.start();
  await older.start();

  for (const { clientUrl } of cluster.members)
    expect(await until("the last write", () => get(clientUrl, `/${newest.name}`))).toMatchObject({
      value: "1",
    });
});

test("if the older images elect a leader first, the newest member exits and keeps its data", async () => {
  await using cluster = await startCluster(3);
  await rollBack(cluster);
  const [oldest, older, newest] = three(cluster);
  await Promise.all([oldest.start(), older.start()]);
  await put(oldest.clientUrl, "/after", "1");

  const late = newest.spawn();

  expect(await late.exit()).toStrictEqual({ code: 1, signal: null });
  expect(late.log).not.toMatch(IS_PUBLISHED);
  // The divergence check and raft's own conflict check race, and either may stop the member.
  expect(late.log).toMatch(/ C \| etcdmain: .*(code=log-divergence|conflicts with a committed entry)/);
  const args = ["export", "--data-dir", newest.dataDir, `/${newest.name}`];
  expect(await outputOf(process.execPath, [KVCTL, ...args])).toContain(`"key":"","value":"1"`);
});
