// The ways by which docs/guide/gateway.md brings a backup of guarded v2 keys back, judged where clients are.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { TestGateway } from "./harness/gateway.ts";
import { keys, put } from "./harness/keys.ts";
import { initialCluster, newMember } from "./harness/member.ts";
import type { Member } from "./harness/member.ts";
import { asRoot, etcdWithV2, hasEtcd, kvctl, used, v3 } from "./harness/moves.ts";

const PREFIX = "/old";

async function guard({ clientUrl }: Member): Promise<void> {
  await kvctl(clientUrl, "user", "add", "root:pw");
  await kvctl(clientUrl, "auth", "enable");
  await asRoot(clientUrl, "role", "remove", "guest");
}

async function backupOfLostEtcd(): Promise<string> {
  const lost = await etcdWithV2();
  for (const key of ["/app/secret", "/app/_hidden"]) await put(lost.clientUrl, key, "1");
  await guard(lost);
  const backup = join(lost.dir, "backup");
  await kvctl(lost.clientUrl, "backup", "--data-dir", lost.dataDir, "--backup-dir", backup);
  await lost.crash();
  return backup;
}

async function gatewayOf(etcd: Member): Promise<TestGateway> {
  return used(await TestGateway.at([etcd.clientUrl], [`--gateway-prefix=${PREFIX}`])).start();
}

async function expectGuardedKeys({ clientUrl }: Member | TestGateway): Promise<void> {
  for (const key of ["/app/secret", "/app/_hidden"]) {
    expect(await asRoot(clientUrl, "get", key)).toBe("1\n");
    expect((await keys("GET", clientUrl, key)).status).toBe(401);
  }
}

describe.skipIf(!hasEtcd)("a backup of v2 comes back, and strangers stay out", () => {
  test("into v3", async () => {
    const backup = await backupOfLostEtcd();
    const etcd = used(await newMember("new", ["etcd", "--enable-v2=false"]));
    await etcd.start(initialCluster([etcd]));

    const flags = [`--prefix=${PREFIX}`, "--no-gateway", "--open-v3"];
    await kvctl(etcd.clientUrl, "gateway", "to-v3", "--data-dir", backup, ...flags);

    expect(await v3(etcd, "get", "--print-value-only", `${PREFIX}/app/secret`)).toBe("1\n");
    await expectGuardedKeys(await gatewayOf(etcd));
  });

  test("to kvd, also after its next start", async () => {
    const flags = ["--data-dir", await backupOfLostEtcd(), "--take-over-v3-data"];
    const member = used(await newMember("new"));

    await member.start([...flags, "--force-new-cluster"]);
    await expectGuardedKeys(member);

    await member.crash();
    await member.start(flags);
    await expectGuardedKeys(member);
  });

  test("into the v2 API", async () => {
    const backup = await backupOfLostEtcd();
    const etcd = await etcdWithV2();
    const file = join(etcd.dir, "keys");
    await guard(etcd);

    writeFileSync(file, await kvctl(etcd.clientUrl, "export", "--data-dir", backup, "--hidden"));
    await asRoot(etcd.clientUrl, "import", "--file", file);
    await asRoot(etcd.clientUrl, "gateway", "to-v2", `--prefix=${PREFIX}`);

    await expectGuardedKeys(await gatewayOf(etcd));
  });
});
