// Tests backups, and copies of a data directory that run alongside the original cluster.

import { cpSync, existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { forceNewCluster, pathsOf, reopenStorage } from "@kv/wal";
import { expect, test, vi } from "vitest";
import { PowerLossModel } from "../../../testing/support/power-loss.mjs";
import { restoreBackup } from "../src/index.ts";
import { linesOf, PATIENT, Site } from "./cluster.test.support.ts";

test("a restored cluster has the state and request IDs, can grow, and is separate from the original", async () => {
  const [site, other] = [new Site(), new Site()];
  const { d, ...members } = await site.addresses(["a", "b", "c", "d"]);
  const { a, b, c } = await site.startAll(members, { snapshotEntries: 1_000 });
  const once = { ...PATIENT, requestId: "once" };
  const file = join(site.root, "backup");
  await a.replica.propose("once", once);
  await Promise.all([b.replica.backup(file, PATIENT), b.replica.backup(file, PATIENT)]);
  await c.replica.stop();

  await restoreBackup({ file, dir: join(other.root, "c"), cluster: "test", id: "c", url: members.c });
  await other.start("c", members);
  const { replica } = await other.start("d", { c: members.c, d }, { join: true });

  expect([await replica.propose("once", once), await replica.propose("new", PATIENT)]).toEqual([4, 5]);
  expect(await linesOf(a)).toHaveLength(4);
});

test("a new member, its backup and a restored directory survive a power loss", async () => {
  using disk = await PowerLossModel.start();
  const site = new Site();
  const members = await site.addresses(["a"]);
  const file = join(disk.path, "backup");
  const { replica } = await site.start("a", members, { dir: join(disk.path, "new/a") });
  await replica.propose("line", PATIENT);

  await replica.backup(file, PATIENT);
  expect(disk.durable()["backup"]).toBe(readFileSync(file, "latin1"));
  await site.stopAll();
  expect(disk.durable()).toMatchObject(disk.visible());

  await restoreBackup({ file, dir: join(disk.path, "restored/a"), cluster: "test", id: "a", url: members.a });
  expect(disk.durable()).toMatchObject(disk.visible());
});

test("a failed backup keeps the previous file, and a failed restore writes nothing", async () => {
  const site = new Site();
  const members = await site.addresses(["a"]);
  const { a } = await site.startAll(members);
  const [file, dir] = [join(site.root, "backup"), join(site.root, "new")];
  await a.replica.backup(file, PATIENT);
  const bytes = readFileSync(file);
  await a.replica.propose("later", PATIENT);
  vi.spyOn(a.machine, "snapshot").mockRejectedValue(new Error("no space"));

  await expect(a.replica.backup(file, PATIENT)).rejects.toThrow("no space");
  expect([readdirSync(site.root), readFileSync(file)]).toEqual([["a", "backup"], bytes]);

  const options = { file, dir, cluster: "test", id: "a", url: members.a };
  await expect(restoreBackup({ ...options, dir: join(site.root, "a") })).rejects.toThrow("is not empty");
  for (const corrupt of [bytes.subarray(0, -1), bytes.with(50, 0), ""]) {
    writeFileSync(file, corrupt);
    await expect(restoreBackup(options)).rejects.toMatchObject({ code: "E_CONFIG" });
  }
  expect(existsSync(dir)).toBe(false);
});

test("a copy does not start while its original runs, and a forced copy is a separate cluster", async () => {
  const site = new Site();
  const { moved, spare, ...members } = await site.addresses(["a", "b", "c", "moved", "spare"]);
  const { a, b, c } = await site.startAll(members);
  const dir = join(site.root, "copy");
  await c.replica.stop();
  cpSync(join(site.root, "c"), dir, { recursive: true });
  const original = await site.start("c", { c: moved });
  await original.replica.propose("moved", PATIENT);
  await linesOf(a);

  await expect(site.start("c", { c: spare }, { dir })).rejects.toThrow(`c is already running at ${moved}`);

  const storage = await reopenStorage(pathsOf(dir));
  await forceNewCluster(storage);
  await storage.stable.close();
  await original.replica.stop();
  for (let i = 0; i < 2; i++) {
    site.codes.length = 0;
    await using copy = (await site.start("c", { c: moved }, { dir })).replica;
    await copy.propose("on the copy", PATIENT);
    await expect.poll(() => site.codes, { timeout: 60_000 }).toContain("cluster-id-mismatch");
  }
  expect(await b.replica.propose("live", PATIENT)).toBe(5);
});
