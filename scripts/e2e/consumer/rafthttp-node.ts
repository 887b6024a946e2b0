// Provides in-memory storage and a state machine for the single-member README example.
import { MemoryStorage, parseNodeId } from "@kv/raft";
import type { Entry } from "@kv/raft";
import { MemoryStable, systemClock as raftClock } from "@kv/raft/node";

const silent = { debug() {}, info() {}, notice() {}, warn() {}, error() {}, child: () => silent };
const logger: typeof silent & { child(): typeof silent } = silent;
const stats = { sentAppend() {}, receivedAppend() {}, followerSucceeded() {}, followerFailed() {} };
const id = parseNodeId("a");
const port = 2379;
const url = `http://127.0.0.1:${port}`;
const local = {
  id,
  clusterId: parseNodeId("c"),
  peerUrls: [url],
  version: "2.3.8",
  minClusterVersion: "2.2.0",
};
const machine = {
  apply: (entries: readonly Entry[]) => entries.map(({ data }) => data?.length ?? 0),
  restore: () => {},
};
const options = {
  raft: { id, random: (n: number) => Math.floor(Math.random() * n) },
  memory: new MemoryStorage(),
  stable: new MemoryStable(),
  clock: raftClock,
  tickMs: 10,
  bootstrap: [{ id, context: Buffer.from(url) }],
};

// @kv/rafthttp 2

console.log((await node.propose(Buffer.from("12345"))).result, (await fetch(`${url}/raft/probing`)).status);
await node.stop();
await transport.close();
await listener.close();
