// Tests feature levels with real processes: the upgrade, a joining member, a backup, and what stops older programs.

import { readdir, readFile, rm } from "node:fs/promises";
import { join as joinPath } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { nodeFileSystem, readLog } from "@kv/wal";
import { expect, test } from "vitest";
import { join, startCluster } from "../../../../testing/harness/cluster.ts";
import { get, getJson, postJson } from "../../../../testing/harness/keys.ts";
import { TIMEOUT_FLAGS } from "../../../../testing/harness/kvctl.ts";
import { Member, newMember, startSingle } from "../../../../testing/harness/member.ts";
import { isInstalled, outputOf } from "../../../../testing/harness/programs.ts";
import { until } from "../../../../testing/harness/until.ts";

const KVCTL = fileURLToPath(new URL("../../../kvctl/dist/main.js", import.meta.url));
const TXN = { writes: [{ op: "set", key: "/t", value: "1" }] };

const kvctl = (...args: readonly string[]): Promise<string> =>
  outputOf(process.execPath, [KVCTL, ...TIMEOUT_FLAGS, ...args]);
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
    expect(await kvctl(...upgrade, "--yes")).toBe("Raised the feature level to 4\n");
    await postJson(`${first.clientUrl}/kv/txn`, TXN);

    await using second = await newMember("m2");
    await join([first], second);
    expect([await levelOf(second), (await get(second.clientUrl, "/t")).value]).toEqual([4, "1"]);
    await Promise.all([first.crash(), second.crash()]);

    await using restored = await newMember("restored");
    await kvctl("backup", "--data-dir", second.dataDir, "--backup-dir", restored.dataDir);
    await restored.start(["--force-new-cluster"]);
    expect([await levelOf(restored), (await get(restored.clientUrl, "/t")).value]).toEqual([4, "1"]);
  },
);

test.runIf(isInstalled("etcd", ["--version"]))(
  "etcd rejects a level 4 WAL even without the snapshot",
  { timeout: 120_000 },
  async () => {
    await using member = await startSingle(["--feature-level=3"]);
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

test(
  "the setting 1 shows clients etcd 3.5, and has every mark that stops an older program",
  { timeout: 120_000 },
  async () => {
    await using member = await startSingle(["--feature-level=1"]);
    const run = (...args: readonly string[]) => kvctl("--endpoints", member.clientUrl, ...args);
    await postJson(`${member.clientUrl}/kv/txn`, TXN);
    await expect(run("cluster", "upgrade", "--level=5", "--yes")).rejects.toThrow(
      "--level must be 1, 2, 3 or 4",
    );
    expect(await run("cluster", "upgrade", "--yes")).toBe("The cluster is already at feature level 4\n");
    expect(await getJson(`${member.clientUrl}/version`)).toEqual({
      etcdserver: "3.5.27",
      etcdcluster: "3.5.0",
    });

    // A joining 1.1.0 member exits at this cluster version. One that has data announces this capability.
    expect(await getJson(`${member.peerUrl}/version`)).toEqual({
      etcdserver: "2.3.8",
      etcdcluster: "100.4.0",
    });
    const headers = { "x-kv-raft": "2", "x-server-version": "2.3.8", "x-min-cluster-version": "100.1.0" };
    const response = await fetch(`${member.peerUrl}/raft`, { method: "POST", headers });
    expect([response.status, await response.text()]).toEqual([
      412,
      expect.stringContaining("upgrade it to 1.5 first"),
    ]);

    // 1.1.0 restores backups up to level 1, and reads WALs up to format 2.
    const backups = joinPath(member.dir, "backups");
    await run("backup", "--to", backups);
    const file = joinPath(backups, (await readdir(backups))[0]!);
    expect(await readFile(file, "latin1")).toMatch(/^\{"format":"kv-backup",.*"level":4,/);
    await member.crash();
    expect(await formatOf(member.dataDir)).toBe(5);
    for (const [level, format] of [
      [4, 5],
      [3, 4],
      [0, undefined],
    ]) {
      await using restored = await newMember("restored");
      await kvctl("restore", file, "--data-dir", restored.dataDir, `--level=${level}`);
      expect(await formatOf(restored.dataDir)).toBe(format);
      await restored.start();
      expect([await levelOf(restored), (await get(restored.clientUrl, "/t")).value]).toEqual([level, "1"]);
    }
  },
);

async function formatOf(dataDir: string): Promise<number | undefined> {
  const at = { index: Number.MAX_SAFE_INTEGER, term: 0 };
  return (await readLog(joinPath(dataDir, "member", "wal"), { at, fileSystem: nodeFileSystem })).format;
}
