// An etcd 3.4 that was upgraded to 3.5, which reads the log anew and refuses the updates of directories in it: indexes are others
// from there on, and so is what comes of writes with `prevIndex`. KV_NEWER_ETCD names the program of 3.5.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { describe, expect, test } from "vitest";
import { get, keys, put } from "./harness/keys.ts";
import { Member } from "./harness/member.ts";
import { allOf, etcdWithV2, hasEtcd, kvctl, used, v3 } from "./harness/moves.ts";
import { serverCommand } from "./harness/server-process.ts";
import type { Command } from "./harness/server-process.ts";
import { until } from "./harness/until.ts";

const [ETCD_35 = ""] = (process.env["KV_NEWER_ETCD"] ?? "").split(":");

/** The same member, run by another program. */
async function replaced(old: Member, command: Command): Promise<Member> {
  await old.process.kill("SIGTERM");
  const { name, dir, clientUrl, peerUrl } = old;
  const member = used(new Member({ name, dir, clientUrl, peerUrl, command }));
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

describe.skipIf(!hasEtcd || ETCD_35 === "")("after an upgrade from 3.4 to 3.5", () => {
  test.for([0, 20])(
    "what etcd serves is exported, moved and taken over (%i writes before)",
    async (count) => {
      const old = await etcdWithV2(["--snapshot-count", "18"]);
      for (let i = 0; i < count; i++) await put(old.clientUrl, "/before", `${i}`);
      await renewDirectory(old);
      const etcd = await upgraded(old);
      await put(etcd.clientUrl, "/count", "0");
      await swap(etcd, "/count", "1");
      const served = await get(etcd.clientUrl, "/count");

      expect(await allOf(etcd.clientUrl, "export", "--data-dir", etcd.dataDir, "/count")).toMatch(
        /^Warning: {2}at its upgrade etcd 3\.5 has left out .*\n\{"key":"","value":"1"\}\n$/,
      );
      await kvctl(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir);
      expect(await v3(etcd, "get", "--print-value-only", "/count")).toBe("1\n");

      let member = etcd;
      for (const start of ["first", "second"]) {
        member = await replaced(member, [...serverCommand(), "--take-over-v3-data"]);
        expect(await get(member.clientUrl, "/count"), `${start} start`).toStrictEqual(served);
        expect(member.process.log.includes("give kvctl data inspect the directories of all")).toBe(
          start === "first",
        );
        await put(member.clientUrl, "/other", start);
      }
    },
  );

  test("nothing is lost by an import into a directory that was there", async () => {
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

  test("the old values of v2 are not taken for new ones", async () => {
    const old = await etcdWithV2();
    await put(old.clientUrl, "/a", "old");
    await renewDirectory(old);
    await kvctl(old.clientUrl, "gateway", "to-v3");
    await v3(old, "put", "/a", "new");

    const etcd = await upgraded(old);

    expect(await kvctl(etcd.clientUrl, "gateway", "clear-v2", "--no-gateway")).toContain("removed the 1 key");
  });
});
