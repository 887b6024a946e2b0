// What gRPC clients get from kvd's ports where the v3 API is not served.

import { once } from "node:events";
import { connect, type Settings } from "node:http2";
import { expect, test } from "vitest";
import { initialCluster, newMember, startSingle } from "../../../../testing/harness/member.ts";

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
