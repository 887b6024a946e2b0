// Tests what a starting gateway replays from a real etcd 3, and what that costs etcd.

import { expect, onTestFinished, test as base } from "vitest";
import { callV3, etcdMetric, startEtcd } from "../../../../testing/harness/gateway.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { startInProcessGateway } from "../in-process-gateway.ts";

const test = base.runIf(isInstalled("etcd", ["--version"]));
const MB = 1_000_000;

async function newEtcd(...flags: string[]): Promise<Member> {
  const etcd = (await startEtcd(1, flags))[0]!;
  onTestFinished(() => etcd[Symbol.asyncDispose]());
  return etcd;
}

/** Returns the revision of the write. */
async function put(etcd: Member, key: string, value: string): Promise<number> {
  const { header } = await callV3(etcd, "kv/put", { key: btoa(key), value: btoa(value) });
  return Number(Reflect.get(Object(header), "revision"));
}

/** Starts a gateway. Returns its URL, and the bytes that etcd encoded until the gateway served. */
async function start(etcd: Member): Promise<{ url: string; encodedBytes: number }> {
  const encoded = (): Promise<number> => etcdMetric(etcd, /^etcd_network_client_grpc_sent_bytes_total/);
  const before = await encoded();
  const { baseUrl, stop } = await startInProcessGateway([etcd.clientUrl]);
  onTestFinished(stop);
  return { url: baseUrl, encodedBytes: (await encoded()) - before };
}

const eventAt = async (url: string, index: number): Promise<unknown> =>
  (await fetch(`${url}/v2/keys/?wait=true&recursive=true&waitIndex=${index}`)).json();

test("replays a backlog of several fragments", async () => {
  const etcd = await newEtcd();
  const first = await put(etcd, "/first", "1");
  for (let i = 0; i < 10; i++) await put(etcd, "/blob", "x".repeat(MB));

  expect(await eventAt((await start(etcd)).url, first)).toMatchObject({ node: { key: "/first" } });
});

test("makes etcd encode only part of a backlog that is too large to replay", async () => {
  const etcd = await newEtcd();
  for (let i = 0; i < 56; i++) await put(etcd, "/blob", "x".repeat(MB));
  for (let i = 0; i < 20; i++) await put(etcd, "/small", String(i));
  const { url, encodedBytes } = await start(etcd);

  // The replay's 16 MiB, the flow-control window of 8 MiB, and a few fragments in transit.
  expect(encodedBytes).toBeLessThan(40 * MB);
  expect(await (await fetch(`${url}/kv/raw/small`)).text()).toBe("19");
});

test("replays only the revisions after a large delete", async () => {
  const etcd = await newEtcd("--max-txn-ops=1000");
  for (let i = 0; i < 25; i++) {
    const success = Array.from({ length: 1_000 }, (_, j) => ({
      requestPut: { key: btoa(`/bulk/${i}-${j}`) },
    }));
    await callV3(etcd, "kv/txn", { success });
  }
  await callV3(etcd, "kv/deleterange", { key: btoa("/bulk/"), rangeEnd: btoa("/bulk0") });
  const after = await put(etcd, "/after", "1");

  const { url, encodedBytes } = await start(etcd);

  expect(encodedBytes).toBeLessThan(MB / 10);
  expect(await eventAt(url, after)).toMatchObject({ node: { key: "/after" } });
});
