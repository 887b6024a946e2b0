// Tests which requests the last running member of three still serves, and how it fails the rest.

import { once } from "node:events";
import { connect } from "node:http2";
import { expect, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { getJson, keys, put, request } from "../../../../testing/harness/keys.ts";
import { until } from "../../../../testing/harness/until.ts";

test("a member without quorum serves local reads, reports unhealthy, and acknowledges no write", async () => {
  await using cluster = await startCluster(3, { timeouts: "production" });
  const leader = await cluster.leader();
  const [left, other] = cluster.others(leader);
  if (left === undefined || other === undefined) throw new Error("not three members");
  const written = await put(leader.clientUrl, "/kept", "1");
  await until("the write to arrive", async () =>
    (await keys("GET", left.clientUrl, "/kept")).status === 200 ? true : null,
  );
  const at = (path: string): Promise<Response> => request("GET", `${left.clientUrl}${path}`);

  await Promise.all([leader.crash(), other.crash()]);
  await until("the loss to be noticed", async () =>
    (await at("/v2/members/leader")).status === 503 ? true : null,
  );

  expect(await (await at("/v2/members/leader")).json()).toEqual({ message: "During election" });
  expect((await keys("GET", left.clientUrl, "/kept")).body.node).toMatchObject({ ...written });
  expect((await getJson<{ members: unknown[] }>(`${left.clientUrl}/v2/members`)).members).toHaveLength(3);
  expect((await at("/version")).status).toBe(200);
  expect((await at("/v2/stats/store")).status).toBe(200);
  expect((await at("/v2/stats/leader")).status).toBe(403);
  const health = await at("/health");
  expect([health.status, await health.text()]).toEqual([503, '{"health": "false"}\n']);
  const rejections = await Promise.all([
    keys("PUT", left.clientUrl, "/lost", { form: { value: "1" } }),
    keys("DELETE", left.clientUrl, "/kept"),
    keys("GET", left.clientUrl, "/kept?quorum=true"),
  ]);
  for (const { status, body } of rejections) {
    expect(status).toBe(500);
    expect(body).toMatchObject({ errorCode: 300, message: "Raft Internal Error", index: 0 });
    expect(body.cause).toMatch(/^etcdserver: request timed out/);
  }
  expect((await keys("GET", left.clientUrl, "/lost")).status).toBe(404);
  await expect(put(left.clientUrl, "/cancelled", "1", { timeoutMs: 300 })).rejects.toThrow("timeout");

  await leader.start();
  expect((await put(left.clientUrl, "/again", "1")).value).toBe("1");
  expect((await keys("GET", left.clientUrl, "/cancelled")).status).toBe(404);
  expect((await keys("GET", left.clientUrl, "/kept")).status).toBe(200);
});

test("a member without a leader fails gRPC calls so that clients repeat them, and lets JSON calls wait", async () => {
  await using cluster = await startCluster(2, {
    timeouts: "production",
    flagsOf: () => ["--initial-feature-level=3"],
  });
  const leader = await cluster.leader();
  const { clientUrl } = cluster.others(leader)[0]!;
  await put(clientUrl, "/ready", "1");
  const session = connect(clientUrl).on("error", () => undefined);
  using _ = { [Symbol.dispose]: () => session.destroy() };
  // The first field is the key "/a", or the user's name.
  const statusOf = async (method: string, timeout?: string): Promise<unknown> => {
    const headers = {
      ":method": "POST",
      ":path": `/etcdserverpb.${method}`,
      "content-type": "application/grpc",
      ...(timeout !== undefined && { "grpc-timeout": timeout }),
    };
    const call = session.request(headers).end(Buffer.from("\0\0\0\0\x04\n\x02/a"));
    return (await once(call, "response"))[0]["grpc-status"];
  };
  await leader.crash();
  await until("the loss to be noticed", async () =>
    (await request("GET", `${clientUrl}/v2/members/leader`)).status === 503 ? true : null,
  );

  const json = fetch(`${clientUrl}/v3/kv/put`, { method: "POST", body: JSON.stringify({ key: btoa("/b") }) });
  const early = [statusOf("KV/Put"), statusOf("KV/Range", "25S"), statusOf("Auth/Authenticate")];
  const patient = [statusOf("KV/Range"), statusOf("KV/Range", "26S")];

  expect(await Promise.all(early)).toEqual(["4", "4", "14"]);
  expect(await Promise.all(patient)).toEqual(["14", "14"]);
  expect(await (await json).json()).toMatchObject({ code: 14, message: "etcdserver: request timed out" });
  await leader.start();
  await put(clientUrl, "/again", "1");
  expect((await keys("GET", clientUrl, "/a")).status).toBe(404);
});

test("a member that restarts without its peers waits for them, then serves local reads", async () => {
  await using cluster = await startCluster(3, { timeouts: "production" });
  const [alone] = cluster.members;
  if (alone === undefined) throw new Error("no members");
  const written = await put(alone.clientUrl, "/kept", "1");
  // The commit index is persisted with the next entry, or shortly afterwards.
  await put(alone.clientUrl, "/next", "1");
  await Promise.all(cluster.members.map((member) => member.crash()));

  alone.spawn();
  const first = await until("a response", () => keys("GET", alone.clientUrl, "/kept"));

  expect(first.status).toBe(200);
  expect(first.body.node).toMatchObject({ ...written });
  const rejected = await keys("PUT", alone.clientUrl, "/lost", { form: { value: "1" } });
  expect(rejected.status).toBe(500);
  expect(rejected.body.cause).toBe("etcdserver: this member has started and has found no leader yet");
});
