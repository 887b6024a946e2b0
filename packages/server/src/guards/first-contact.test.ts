import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { parseNodeId, type Message } from "@kv/raft";
import { expect, onTestFinished, test } from "vitest";
import { ManualClock, memberConfig, rememberingLogger } from "../../test/support/server.ts";
import { FirstContact } from "./first-contact.ts";

const [SELF, SENDER, THIRD] = [parseNodeId("1"), parseNodeId("2"), parseNodeId("3")];
const [CLUSTER, OTHER_CLUSTER] = [parseNodeId("a"), parseNodeId("b")];
const RUNNING = { id: "9", name: "x", peerUrls: ["http://127.0.0.1:9"], clientUrls: ["http://127.0.0.1:10"] };

/** Starts a peer that responds to each query with `report`, once that has resolved. */
async function startPeer(report: Promise<object>): Promise<Disposable & { readonly url: string }> {
  const server = createServer((_, response) => void report.then((it) => response.end(JSON.stringify(it))));
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  };
}

test.each([
  ["is new", { clusterId: CLUSTER, members: [] }, false],
  ["runs in another cluster", { clusterId: OTHER_CLUSTER, members: [RUNNING] }, true],
])(
  "raft receives no message while the member waits, if a third peer that %s responds during the sender's check",
  async (_, thirdReport, mustWait) => {
    const senderReport = Promise.withResolvers<object>();
    using sender = await startPeer(senderReport.promise);
    using third = await startPeer(Promise.resolve(thirdReport));
    const urls = [
      [SELF, "http://127.0.0.1:1"] as const,
      [SENDER, sender.url] as const,
      [THIRD, third.url] as const,
    ];
    const members = urls.map(([id, url]) => ({ id, name: `m${id}`, peerUrls: [url], clientUrls: [] }));
    const initialCluster = urls.map(([id, url]) => `m${id}=${url}`).join();
    const clock = new ManualClock();
    const lines: string[] = [];
    const delivered: Message[] = [];
    const errors: unknown[] = [];
    const contact = new FirstContact({
      id: SELF,
      clusterId: CLUSTER,
      mode: "new",
      awaited: [],
      config: memberConfig("unused", { name: `m${SELF}`, initialCluster }),
      clock,
      logger: rememberingLogger(lines),
      loggedMembers: [],
      members: () => members,
      removeMarker: async () => {},
      deliver: (message) => void delivered.push(message),
      onFatal: (error) => void errors.push(error),
    });
    onTestFinished(() => contact.stop());
    const message = { from: SENDER, to: SELF, term: 1 } as Message;

    expect(contact.holds(message)).toBe(true);
    clock.advance(1_000);
    await expect.poll(() => contact.isWaiting, { timeout: 5_000 }).toBe(mustWait);
    senderReport.resolve({ clusterId: CLUSTER, members: [] });
    const isChecked = () => delivered.length > 0 || lines.some((line) => line.includes("ignoring a peer"));
    await expect.poll(isChecked, { timeout: 5_000 }).toBe(true);

    expect(delivered).toEqual(mustWait ? [] : [message]);
    expect(contact.holds(message)).toBe(mustWait);
    expect(errors).toEqual([]);
  },
);
