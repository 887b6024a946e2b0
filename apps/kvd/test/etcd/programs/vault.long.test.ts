// Runs unmodified Vault servers in HA mode on a secure cluster, as a user that can reach only Vault's own keys.

import { join } from "node:path";
import { expect, test } from "vitest";
import { isInstalled } from "../../../../../testing/harness/programs.ts";
import { SecureCluster } from "../../../../../testing/harness/secure-cluster.ts";
import { Vault } from "./vault-cluster.ts";

/** As files, `app` is also the directory of `app/db`, and `_x` would be hidden. */
const SECRETS = ["app", "app/db", "_x"];

test.skipIf(!isInstalled("vault"))(
  "keeps Vault's secrets through failovers, a rolling restart, an undo and a restore",
  { timeout: 600_000 },
  async () => {
    await using cluster = await SecureCluster.start();
    await using vault = await Vault.on(cluster);
    await vault.addServer();
    await vault.addServer();
    const directory = await vault.mountSecrets();
    await writeSecrets(vault, "first");

    await cluster.killLeader(async () => {
      await expectSecrets(vault, "first");
      await writeSecrets(vault, "second");
    });
    await cluster.rollingRestart();
    await expectSecrets(vault, "second");

    // The standby has waited for the lock through both faults, and gets it when the active server's lease expires.
    await vault.kill(await vault.active());
    await expectSecrets(vault, "second");

    for (const name of SECRETS) {
      await vault.call("DELETE", `secret/${name}`);
      expect(await vault.call("GET", `secret/${name}`)).toStrictEqual({ errors: [] });
      await cluster.kvctl("undo", directory, "--yes");
      await expectSecrets(vault, "second");
    }

    // Vault deletes the secrets of a disabled mount one at a time.
    await vault.call("POST", "sys/mounts/old", { type: "kv" });
    for (let at = 0; at < 40; at++) await vault.call("PUT", `old/team-${at % 4}/${at}`, { at });
    const { "old/": mount } = (await vault.call("GET", "sys/mounts")) as Record<string, { uuid: string }>;
    const old = `/vault/logical/${mount!.uuid}`;
    const keys = await cluster.kvctl("export", old);
    await vault.call("DELETE", "sys/mounts/old");
    await writeSecrets(vault, "later");
    const list = await cluster.kvctl("undo");
    const [, command = list] = new RegExp(`deleted 40 keys under ${old} +kvctl (.*)`).exec(list) ?? [];
    await cluster.kvctl(...command.split(" "), "--yes");
    expect(await cluster.kvctl("export", old)).toBe(keys);
    await expectSecrets(vault, "later");
    await writeSecrets(vault, "second");

    // The backup contains the lock of the killed server, which must expire in the new cluster.
    const backups = join(cluster.dir, "backups");
    await cluster.kvctl("backup", "--to", backups);
    await writeSecrets(vault, "after the backup");
    await vault.kill(await vault.active());
    await cluster.restore(backups);
    await vault.addServer();
    await expectSecrets(vault, "second");
  },
);

async function writeSecrets(vault: Vault, version: string): Promise<void> {
  for (const name of SECRETS) await vault.call("PUT", `secret/${name}`, { name, version });
}

async function expectSecrets(vault: Vault, version: string): Promise<void> {
  for (const name of SECRETS) {
    expect(await vault.call("GET", `secret/${name}`)).toMatchObject({ data: { name, version } });
  }
  expect(await vault.call("LIST", "secret/")).toMatchObject({ data: { keys: ["_x", "app", "app/"] } });
}
