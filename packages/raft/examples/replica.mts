// Three replicas on a custom storage and transport, here both in memory. Each member proposes one command.

import { MemoryStorage, parseNodeId, type NodeId } from "@kv/raft";
import { MemoryStable, systemClock } from "@kv/raft/node";
import { runReplica, type ReplicaDriver } from "@kv/raft/replica";

const bootstrap = ["a", "b", "c"].map((id) => ({ id, nodeId: parseNodeId(id), address: id }));
const replicas = new Map<NodeId, ReplicaDriver<number, number>>();
for (const self of bootstrap) {
  let sum = 0;
  const replica = runReplica({
    self,
    bootstrap,
    machine: {
      apply: (amount: number) => (sum += amount),
      snapshot: () => new TextEncoder().encode(String(sum)),
      restore: (data) => void (sum = Number(new TextDecoder().decode(data))),
    },
    memory: new MemoryStorage(),
    stable: new MemoryStable(),
    transport: {
      send: (messages) => messages.forEach((message) => replicas.get(message.to)?.step(message)),
    },
    clock: systemClock,
    random: (n) => Math.floor(Math.random() * n),
    heartbeatMs: 10,
    onSnapshotError: console.error,
  });
  replicas.set(self.nodeId, replica);
}

for (const replica of replicas.values()) console.log(replica.id, await replica.propose(5));
for (const replica of replicas.values()) await replica.stop();
