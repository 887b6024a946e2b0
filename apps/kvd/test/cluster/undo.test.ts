// Undoes a large deletion with the built kvctl, after every member has restarted from a later snapshot.

import { spawn } from "node:child_process";
import { once } from "node:events";
import process from "node:process";
import { Client } from "@kv/client";
import { expect, test } from "vitest";
import { KVCTL_MAIN } from "../../../../testing/harness/built-programs.ts";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { kvctl, TIMEOUT_FLAGS } from "../../../../testing/harness/kvctl.ts";
import { until } from "../../../../testing/harness/until.ts";

const FLAGS = ["--feature-level=3", "--snapshot-count=20"];

test("restores 10,000 keys from a member's files, and an interrupted run names the command that continues", async () => {
  await using cluster = await startCluster(3, { flagsOf: () => FLAGS });
  const { members } = cluster;
  await using client = new Client({
    endpoints: members.map(({ clientUrl }) => clientUrl),
    timeoutMs: 60_000,
  });
  const fill = async (directory: string, groupCount: number): Promise<void> => {
    for (let group = 0; group < groupCount; group++) {
      const txn = client.txn();
      for (let i = 0; i < 100; i++) txn.set(`${directory}/${group}/${i}`, `${i}`.padEnd(40));
      await txn.commit();
    }
  };
  const exported = (): Promise<string> => kvctl(members, "export", "--quorum", "/config");
  await until("the feature level", async () => (await client.features()).level === 4);
  await fill("/config", 100);
  const before = await exported();
  await client.keys.delete("/config", { recursive: true });
  await fill("/other", 60);
  await Promise.all(members.map((member) => member.crash()));
  await Promise.all(members.map((member) => member.start(FLAGS)));

  expect(await kvctl(members, "undo", "/config", "--yes")).toContain("applied 10000 changes");
  expect(await exported()).toBe(before);

  // kvctl prints each batch after writing it, and cannot finish before this test has read its output.
  const argv = [
    KVCTL_MAIN,
    ...TIMEOUT_FLAGS,
    "--endpoints",
    members[0]!.clientUrl,
    "undo",
    "/config",
    "--yes",
  ];
  const second = spawn(process.execPath, argv);
  let stderr = "";
  second.stderr.on("data", (chunk) => (stderr += chunk));
  await once(second.stdout, "readable");
  second.kill("SIGINT");
  second.stdout.resume();
  expect(await once(second, "close")).toEqual([null, "SIGINT"]);

  expect(stderr).toMatch(/applied only \d+ changes\nto continue, run: kvctl undo /);
  await kvctl(members, .../to go back, run: kvctl (.*)/.exec(stderr)![1]!.split(" "));
  expect(await exported()).toBe(before);
  await kvctl(members, .../to continue, run: kvctl (.*)/.exec(stderr)![1]!.split(" "));
  expect(await exported()).toBe('{"key":"","dir":true}\n');
});
