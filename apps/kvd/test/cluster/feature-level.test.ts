// Tests feature level 1 with real processes: the upgrade, a joining member, a backup, and etcd's rejection.

import { readdir, rm } from "node:fs/promises";
import { join as joinPath } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { join, startCluster } from "../../../../testing/harness/cluster.ts";
import { get, getJson, postJson } from "../../../../testing/harness/keys.ts";
import { Member, newMember, startSingle } from "../../../../testing/harness/member.ts";
import { isInstalled, outputOf } from "../../../../testing/harness/programs.ts";
import { until } from "../../../../testing/harness/until.ts";

const KVCTL = fileURLToPath(new URL("../../../kvctl/dist/main.js", import.meta.url));
const TXN = { writes: [{ op: "set", key: "/t", value: "1" }] };

const kvctl = (...args: readonly string[]): Promise<string> => outputOf(process.execPath, [KVCTL, ...args]);
const levelOf = async ({ clientUrl }: Member): Promise<number> =>
  (await getJson<{ level: number }>(`${clientUrl}/kv/features`)).level;

test(
  "kvctl raises the level, and a new member and a restored backup have it",
  { timeout: 120_000 },
  async () => {
    await using cluster = await startCluster(1);
    const first = cluster.members[0]!;
    const upgrade = ["--endpoints", first.clientUrl, "cluster", "upgrade"];
    await expect(kvctl(...upgrade)).rejects.toThrow("Confirm with --yes");
    expect(await levelOf(first)).toBe(0);
    expect(await kvctl(...upgrade, "--yes")).toBe("Raised the feature level to 1\n");
    await postJson(`${first.clientUrl}/kv/txn`, TXN);

    await using second = await newMember("m2");
    await join([first], second);
    expect([await levelOf(second), (await get(second.clientUrl, "/t")).value]).toEqual([1, "1"]);
    await Promise.all([first.crash(), second.crash()]);

    await using restored = await newMember("restored");
    await kvctl("backup", "--data-dir", second.dataDir, "--backup-dir", restored.dataDir);
    await restored.start(["--force-new-cluster"]);
    expect([await levelOf(restored), (await get(restored.clientUrl, "/t")).value]).toEqual([1, "1"]);
  },
);

test.runIf(isInstalled("etcd", ["--version"]))(
  "etcd rejects a level 1 WAL even without the snapshot",
  { timeout: 120_000 },
  async () => {
    await using member = await startSingle(["--feature-level=1"]);
    await postJson(`${member.clientUrl}/kv/txn`, TXN);
    const snap = joinPath(member.dataDir, "member", "snap");
    await until(
      "the snapshot",
      async () => (await readdir(snap)).find((name) => name.endsWith(".snap")) ?? null,
    );
    await member.crash();
    await rm(snap, { recursive: true });

    const { name, dir, clientUrl, peerUrl } = member;
    await using etcd = new Member({ name, dir, clientUrl, peerUrl, command: ["etcd", "--enable-v2=true"] });
    await etcd.spawn().exit();
    expect(etcd.process.log).toContain("unexpected block type 100");
  },
);
