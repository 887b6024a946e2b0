// What gRPC clients get from kvd's ports where the v3 API is not served, or not yet.

import { once } from "node:events";
import { connect, type Settings } from "node:http2";
import { expect, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { initialCluster, newMember, startSingle } from "../../../../testing/harness/member.ts";
import { until } from "../../../../testing/harness/until.ts";

const RANGE = { ":method": "POST", ":path": "/etcdserverpb.KV/Range", "content-type": "application/grpc" };
const GATEWAY = { enablePush: false, initialWindowSize: 8 * 1024 * 1024 };

/** Returns the response headers of a call. */
async function range(url: string, settings: Settings = {}): Promise<unknown> {
  const session = connect(url, { settings }).on("error", () => undefined);
  try {
    return (await once(session.request(RANGE).end(Buffer.alloc(5)), "response"))[0];
  } finally {
    session.destroy();
  }
}

test("a proxy responds with UNIMPLEMENTED, and a gateway cannot take it or a member for etcd 3", async () => {
  await using member = await startSingle();
  await using proxy = await newMember("proxy");
  await proxy.spawn([...initialCluster([member]), "--proxy=on"]).logged(/proxy: listening for client/);

  expect(await range(proxy.clientUrl, { enablePush: false })).toMatchObject({
    "grpc-status": "12",
    "grpc-message": expect.stringContaining("proxy or gateway does not serve the v3 API"),
  });
  expect(await range(member.clientUrl, { enablePush: false })).toHaveProperty("grpc-status");
  for (const { clientUrl } of [member, proxy])
    await expect(range(clientUrl, GATEWAY)).rejects.toThrow("Protocol error");
});

test("a restarted member completes no gRPC handshake until it has a quorum, but serves probes", async () => {
  await using cluster = await startCluster(2, {
    timeouts: "production",
    flagsOf: () => ["--initial-feature-level=3"],
  });
  const [first, second] = cluster.members;
  for (const member of cluster.members) await member.crash();
  first!.spawn(initialCluster(cluster.members));
  await until("the first probe", () => fetch(`${first!.clientUrl}/livez`));
  const session = connect(first!.clientUrl).on("error", () => undefined);
  using _ = { [Symbol.dispose]: () => session.destroy() };
  let hasSettings = false;
  const handshake = once(session, "remoteSettings").then(() => (hasSettings = true));

  // A local read waits until the member has found no leader for a while.
  await until("a local read", async () =>
    expect((await fetch(`${first!.clientUrl}/v2/keys/`)).ok).toBe(true),
  );
  for (const [path, status] of [
    ["/metrics", 200],
    ["/readyz", 503],
  ] as const)
    expect((await fetch(first!.clientUrl + path)).status).toBe(status);
  expect(hasSettings).toBe(false);

  second!.spawn(initialCluster(cluster.members));
  await handshake;
  expect((await fetch(`${first!.clientUrl}/v2/keys/?quorum=true`)).ok).toBe(true);
});
