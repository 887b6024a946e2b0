// Tests the procedures in docs/migrate/move-v2-data-to-v3.md that restore a backup of password-protected v2
// keys.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { TestGateway } from "../../../../testing/harness/gateway.ts";
import { keys, put } from "../../../../testing/harness/keys.ts";
import { initialCluster, newMember } from "../../../../testing/harness/member.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import {
  asRoot,
  etcdWithV2,
  hasEtcd,
  kvctl,
  autoDispose,
  v3,
} from "../../../../testing/harness/migration.ts";

const PREFIX = "/old";

async function enableAuth({ clientUrl }: Member): Promise<void> {
  await kvctl(clientUrl, "user", "add", "root:pw");
  await kvctl(clientUrl, "auth", "enable");
  await asRoot(clientUrl, "role", "remove", "guest");
}

async function backupOfLostEtcd(): Promise<string> {
  const lost = await etcdWithV2();
  for (const key of ["/app/secret", "/app/_hidden"]) await put(lost.clientUrl, key, "1");
  await enableAuth(lost);
  const backup = join(lost.dir, "backup");
  await kvctl(lost.clientUrl, "backup", "--data-dir", lost.dataDir, "--backup-dir", backup);
  await lost.crash();
  return backup;
}

async function gatewayOf(etcd: Member): Promise<TestGateway> {
  return autoDispose(await TestGateway.at([etcd.clientUrl], [`--gateway-prefix=${PREFIX}`])).start();
}

async function expectProtectedKeys({ clientUrl }: Member | TestGateway): Promise<void> {
  for (const key of ["/app/secret", "/app/_hidden"]) {
    expect(await asRoot(clientUrl, "get", key)).toBe("1\n");
    expect((await keys("GET", clientUrl, key)).status).toBe(401);
  }
}

describe.skipIf(!hasEtcd)("restoring a v2 backup keeps authentication enforced", () => {
  test("restores into v3", async () => {
    const backup = await backupOfLostEtcd();
    const etcd = autoDispose(await newMember("new", ["etcd", "--enable-v2=false"]));
    await etcd.start(initialCluster([etcd]));

    const flags = [`--prefix=${PREFIX}`, "--no-gateway", "--open-v3"];
    await kvctl(etcd.clientUrl, "gateway", "to-v3", "--data-dir", backup, ...flags);

    expect(await v3(etcd, "get", "--print-value-only", `${PREFIX}/app/secret`)).toBe("1\n");
    await expectProtectedKeys(await gatewayOf(etcd));
  });

  test("restores into kvd and survives a restart", async () => {
    const flags = ["--data-dir", await backupOfLostEtcd(), "--take-over-v3-data"];
    const member = autoDispose(await newMember("new"));

    await member.start([...flags, "--force-new-cluster"]);
    await expectProtectedKeys(member);

    await member.crash();
    await member.start(flags);
    await expectProtectedKeys(member);
  });

  test("restores into etcd's v2 API", async () => {
    const backup = await backupOfLostEtcd();
    const etcd = await etcdWithV2();
    const file = join(etcd.dir, "keys");
    await enableAuth(etcd);

    writeFileSync(file, await kvctl(etcd.clientUrl, "export", "--data-dir", backup, "--hidden"));
    await asRoot(etcd.clientUrl, "import", "--allow-unlisted", "--file", file);
    await asRoot(etcd.clientUrl, "gateway", "to-v2", `--prefix=${PREFIX}`);

    await expectProtectedKeys(await gatewayOf(etcd));
  });
});
