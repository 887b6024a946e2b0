// Transactions and leases on real processes. The member simulator covers timing and the rarer faults.

import { expect, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { getJson, keys, postJson } from "../../../../testing/harness/keys.ts";
import { until } from "../../../../testing/harness/until.ts";

const FLAGS = ["--feature-level=3", "--snapshot-count=10"];

test("a lease survives a crash of all members, and expires when it is no longer renewed", async () => {
  await using cluster = await startCluster(3, { flagsOf: () => FLAGS });
  const [{ clientUrl: url } = { clientUrl: "" }] = cluster.members;
  const grant = async (ttl: number): Promise<string | null> => {
    const response = await fetch(`${url}/kv/leases`, { method: "POST", body: JSON.stringify({ ttl }) });
    return ((await response.json()) as { id?: string }).id ?? null;
  };
  const attach = (key: string, lease: string): Promise<void> =>
    postJson(`${url}/kv/txn`, { writes: [{ op: "set", key, value: "up", lease }] });

  // One key is restored from a snapshot, and the last one from the WAL.
  const lease = await until("feature level 3", () => grant(3_600));
  await attach("/first", lease);
  for (let i = 0; i < 20; i++) await postJson(`${url}/kv/leases/${lease}/renew`, {});
  await attach("/last", lease);
  await Promise.all(cluster.members.map((member) => member.crash()));
  await Promise.all(cluster.members.map((member) => member.start(FLAGS)));
  for (const { clientUrl } of cluster.members) {
    const shown = await until("a linearizable read", () => getJson(`${clientUrl}/kv/leases/${lease}`));
    expect(shown).toMatchObject({ ttl: 3_600, keys: ["/first", "/last"] });
  }

  await until("a short lease", async () => attach("/last", (await grant(1)) ?? "").then(() => true));
  await until("its expiry", async () => ((await keys("GET", url, "/last")).status === 404 ? true : null));
  expect(await getJson(`${url}/kv/leases/${lease}`)).toMatchObject({ keys: ["/first"] });
});
