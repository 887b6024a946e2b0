// Changes one role concurrently through different servers, as a playbook that runs on several hosts does.

import { expect, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { startEtcd } from "../../../../testing/harness/gateway.ts";
import { startInProcessGateway } from "../in-process-gateway.ts";
import { getJson, put } from "../../../../testing/harness/keys.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { until } from "../../../../testing/harness/until.ts";

const PATHS = Array.from({ length: 12 }, (_, i) => `/web/${10 + i}`);

async function changeRole(url: string, change: object): Promise<void> {
  const body = JSON.stringify({ role: "web", ...change });
  const response = await fetch(`${url}/v2/auth/roles/web`, { method: "PUT", body });
  expect(response.ok, await response.text()).toBe(true);
}

/** Makes the concurrent changes and returns the role's read permissions according to each server. */
async function changeRoleConcurrently(urls: readonly string[]): Promise<string[][]> {
  const [first = ""] = urls;
  await changeRole(first, { permissions: { kv: { read: ["/secret/*"] } } });

  await Promise.all([
    changeRole(first, { revoke: { kv: { read: ["/secret/*"] } } }),
    ...PATHS.map((path, i) => changeRole(urls[i % urls.length] ?? "", { grant: { kv: { read: [path] } } })),
  ]);

  await put(first, "/done", "yes");
  return Promise.all(
    urls.map(async (url) => {
      await until("the last write", () => getJson(`${url}/v2/keys/done`));
      const role = await getJson<{ permissions: { kv: { read: string[] } } }>(`${url}/v2/auth/roles/web`);
      return role.permissions.kv.read;
    }),
  );
}

test("keeps every acknowledged role change across three members", async () => {
  await using cluster = await startCluster(3);

  const readable = await changeRoleConcurrently(cluster.members.map(({ clientUrl }) => clientUrl));

  expect(readable).toEqual([PATHS, PATHS, PATHS]);
});

test.runIf(isInstalled("etcd", ["--version"]))(
  "keeps every acknowledged role change across two gateways",
  async () => {
    await using stack = new AsyncDisposableStack();
    const endpoints = (await startEtcd(1)).map((member) => stack.use(member).clientUrl);
    const gateways = [await startInProcessGateway(endpoints), await startInProcessGateway(endpoints)];
    for (const { stop } of gateways) stack.defer(stop);

    const readable = await changeRoleConcurrently(gateways.map(({ baseUrl }) => baseUrl));

    expect(readable).toEqual([PATHS, PATHS]);
  },
);
