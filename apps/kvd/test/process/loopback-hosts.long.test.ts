// Checks the Host rule on the ports of each mode. The rule itself is tested in @kv/http.

import { once } from "node:events";
import { get } from "node:http";
import { expect, test } from "vitest";
import { initialCluster, newMember } from "../../../../testing/harness/member.ts";
import { ServerProcess } from "../../../../testing/harness/server-process.ts";

async function statusOf(url: string, host: string): Promise<unknown> {
  const [response] = await once(get(url, { headers: { host }, agent: false }), "response");
  return response.resume().statusCode;
}

const NEW = ["--initial-feature-level=3", "--initial-cluster-state=new"];

test.for(["kv", "node"])("a member accepts only its own names on every port (%s)", async (engine) => {
  await using member = await newMember("a");
  await using spare = await newMember("spare");
  await member.start([
    ...initialCluster([member]),
    ...NEW,
    `--http-engine=${engine}`,
    `--advertise-client-urls=${member.clientUrl},http://kv.example:2379`,
    `--listen-metrics-urls=${spare.clientUrl}`,
  ]);
  const urls = [`${member.clientUrl}/v2/keys/`, `${spare.clientUrl}/metrics`, `${member.peerUrl}/members`];
  const statusesFor = (host: string) => Promise.all(urls.map((url) => statusOf(url, host)));

  expect(await statusesFor("localhost")).toEqual([200, 200, 200]);
  expect(await statusesFor("kv.example")).toEqual([200, 200, 421]);
  expect(await statusesFor("evil.example")).toEqual([421, 421, 421]);
  await member.process.logged(/code=host-rejected host=evil\.example/);
});

test("a member that waits for its cluster rejects an unknown name", async () => {
  await using member = await newMember("a");
  await using absent = await newMember("b");
  const flags = ["--initial-feature-level=3", "--initial-cluster-state=auto"];
  await member.spawn([...initialCluster([member, absent]), ...flags]).logged(/listening for client requests/);

  for (const url of [member.clientUrl, member.peerUrl])
    expect(await statusOf(`${url}/version`, "evil.example")).toBe(421);
});

test("a proxy serves its own alias from a member that does not know it", async () => {
  await using member = await newMember("a");
  await using proxy = await newMember("proxy");
  await member.start([...initialCluster([member]), ...NEW]);
  const flags = [...initialCluster([member]), "--proxy=on", "--host-whitelist=alias.example"];
  await proxy.spawn(flags).logged(/listening for client requests/);

  expect(await statusOf(`${proxy.clientUrl}/v2/keys/`, "alias.example")).toBe(200);
  expect(await statusOf(`${proxy.clientUrl}/v2/keys/`, "evil.example")).toBe(421);
});

test("a gateway rejects an unknown name", async () => {
  await using gateway = await newMember("gateway");
  await using absent = await newMember("etcd");
  const urls = ["listen", "advertise"].map((kind) => `--${kind}-client-urls=${gateway.clientUrl}`);
  await using server = new ServerProcess([`--gateway=${absent.clientUrl}`, ...urls]);
  await server.logged(/listening for client requests/);

  expect(await statusOf(`${gateway.clientUrl}/health`, "evil.example")).toBe(421);
});
