// Tests data directories that were upgraded from etcd 3.4 to 3.5. etcd 3.5 replays the WAL and rejects the
// directory updates in it, which shifts all later indexes and changes the outcome of writes with `prevIndex`.
// KV_NEWER_ETCD is the path of the 3.5 binary.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { describe, expect, test } from "vitest";
import { get, keys, put } from "../../../../testing/harness/keys.ts";
import { Member } from "../../../../testing/harness/member.ts";
import {
  kvctlWithStderr,
  etcdWithV2,
  hasEtcd,
  kvctl,
  autoDispose,
  v3,
} from "../../../../testing/harness/migration.ts";
import { serverCommand } from "../../../../testing/harness/server-process.ts";
import type { Command } from "../../../../testing/harness/server-process.ts";
import { until } from "../../../../testing/harness/until.ts";

const [ETCD_35 = ""] = (process.env["KV_NEWER_ETCD"] ?? "").split(":");

/** Restarts a member with a different binary. */
async function replaced(old: Member, command: Command): Promise<Member> {
  await old.process.kill("SIGTERM");
  const { name, dir, clientUrl, peerUrl } = old;
  const member = autoDispose(new Member({ name, dir, clientUrl, peerUrl, command }));
  await member.start();
  return member;
}

async function upgraded(old: Member): Promise<Member> {
  const etcd = await replaced(old, [ETCD_35, "--enable-v2=true"]);
  await until("the new version", async () =>
    (await (await fetch(`${etcd.clientUrl}/version`)).text()).includes('"etcdcluster":"3.5.0"') ? true : null,
  );
  return etcd;
}

async function swap({ clientUrl }: Member, key: string, value: string): Promise<void> {
  const { modifiedIndex } = await get(clientUrl, key);
  const { status } = await keys("PUT", clientUrl, `${key}?prevIndex=${modifiedIndex}&value=${value}`);
  expect(status).toBe(200);
}

async function renewDirectory({ clientUrl }: Member): Promise<void> {
  await keys("PUT", clientUrl, "/services?dir=true&ttl=3600");
  for (let i = 0; i < 9; i++) await keys("PUT", clientUrl, "/services?dir=true&prevExist=true&ttl=3600");
}

describe.skipIf(!hasEtcd || ETCD_35 === "")("after an upgrade from etcd 3.4 to 3.5", () => {
  test.for([0, 20])(
    "export, migration and takeover see the keys that etcd serves (%i earlier writes)",
    async (count) => {
      const old = await etcdWithV2(["--snapshot-count", "18"]);
      for (let i = 0; i < count; i++) await put(old.clientUrl, "/before", `${i}`);
      await renewDirectory(old);
      const etcd = await upgraded(old);
      await put(etcd.clientUrl, "/count", "0");
      await swap(etcd, "/count", "1");
      const served = await get(etcd.clientUrl, "/count");

      expect(await kvctlWithStderr(etcd.clientUrl, "export", "--data-dir", etcd.dataDir, "/count")).toMatch(
        /^Warning: {2}the upgrade to etcd 3\.5 skipped .*\n\{"key":"","value":"1"\}\n$/,
      );
      await kvctl(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir);
      expect(await v3(etcd, "get", "--print-value-only", "/count")).toBe("1\n");

      let member = etcd;
      for (const start of ["first", "second"]) {
        member = await replaced(member, [...serverCommand(), "--take-over-v3-data"]);
        expect(await get(member.clientUrl, "/count"), `${start} start`).toStrictEqual(served);
        expect(member.process.log.includes("code=etcd35-dropped-updates")).toBe(start === "first");
        await put(member.clientUrl, "/other", start);
      }
    },
  );

  test("an import into an existing directory causes no lost writes", async () => {
    const old = await etcdWithV2();
    await put(old.clientUrl, "/config/port", "1");
    const file = join(old.dir, "keys");
    writeFileSync(file, await kvctl(old.clientUrl, "export", "/config"));
    await kvctl(old.clientUrl, "import", "--file", file, "/config");
    await put(old.clientUrl, "/count", "0");
    await swap(old, "/count", "1");

    const etcd = await upgraded(old);

    expect((await get(etcd.clientUrl, "/count")).value).toBe("1");
  });

  test("clear-v2 does not mistake stale v2 values for new writes", async () => {
    const old = await etcdWithV2();
    await put(old.clientUrl, "/a", "old");
    await renewDirectory(old);
    await kvctl(old.clientUrl, "gateway", "to-v3");
    await v3(old, "put", "/a", "new");

    const etcd = await upgraded(old);

    expect(await kvctl(etcd.clientUrl, "gateway", "clear-v2", "--no-gateway")).toContain("removed the 1 key");
  });
});
