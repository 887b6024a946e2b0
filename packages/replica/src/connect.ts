// Connects a replica to the HTTP transport, and keeps the transport's peers in step with the membership.

import { randomInt } from "node:crypto";
import type { NodeId } from "@kv/raft";
import { systemClock } from "@kv/raft/node";
import { runReplica, type ReplicaDriver, type ReplicaMember, type ReplicatedMachine } from "@kv/raft/replica";
import {
  forwardedProposals,
  HttpTransport,
  systemClock as transportClock,
  type HttpHandler,
  type PeerStats,
  type RaftReceiver,
} from "@kv/rafthttp";
import type { OpenedStorage } from "@kv/wal";
import type { Identity } from "./identity.ts";
import type { Settings } from "./options.ts";
import { peerHandler } from "./peer-api.ts";

/** The version of etcd's peer protocol that the transport announces. */
const PROTOCOL = { version: "2.3.8", minClusterVersion: "2.2.0" };
const NO_STATS: PeerStats = {
  sentAppend() {},
  receivedAppend() {},
  followerSucceeded() {},
  followerFailed() {},
};

export interface ConnectOptions<Command, Result> {
  readonly settings: Settings;
  readonly identity: Identity;
  readonly storage: OpenedStorage;
  readonly machine: ReplicatedMachine<Command, Result>;
  /** Called once after the replica and its transport have stopped. */
  readonly onStop: () => Promise<void>;
}

/** Starts the replica and its transport. Returns the handler to serve on the peer port. */
export async function connect<Command, Result>(
  options: ConnectOptions<Command, Result>,
): Promise<{ readonly replica: ReplicaDriver<Command, Result>; readonly handler: HttpHandler }> {
  const { settings, identity, storage, machine, onStop } = options;
  const { address, tls, logger, heartbeatMs, snapshotEntries } = settings;
  const { id, nodeId, clusterId, bootstrap } = identity;
  let replica: ReplicaDriver<Command, Result>;
  // The transport calls its receiver only after I/O, by which time `replica` is set.
  const transport = new HttpTransport(
    { id: nodeId, clusterId, peerUrls: [address], tls, ...PROTOCOL },
    { receiver: receiverFor(() => replica), stats: NO_STATS, clock: transportClock, logger },
  );
  try {
    replica = runReplica({
      self: { id, nodeId, address },
      ...(storage.isNew && bootstrap !== null ? { bootstrap } : {}),
      machine,
      memory: storage.memory,
      stable: storage.stable,
      snapshotFiles: storage.stable.snapshotFiles,
      transport,
      reportsSnapshots: true,
      clock: systemClock,
      random: (n) => randomInt(n),
      heartbeatMs,
      snapshotEntries,
      onSnapshotError: (error) =>
        logger.error("the state machine failed to take a snapshot", {
          code: "machine-snapshot-failed",
          reason: String(error),
        }),
      onMembers: peerUpdater(transport, settings),
      async onStop() {
        try {
          await transport.close();
        } finally {
          await onStop();
        }
      },
    });
  } catch (error) {
    await transport.close();
    throw error;
  }
  return { replica, handler: peerHandler(identity, replica, transport.handler) };
}

function receiverFor<Command, Result>(replica: () => ReplicaDriver<Command, Result>): RaftReceiver {
  return {
    process: (message) => replica().node.step(message),
    reportUnreachable: (id) => replica().node.reportUnreachable(id),
    reportSnapshot: (id, delivered) => replica().node.reportSnapshot(id, delivered),
    processEnded: (id) => replica().node.reportPeerDown(id),
    isRemoved: (id) => replica().isRemoved(id),
    removedByCluster: () => replica().reportRemoved(),
    peerDialect: () => {},
    ...forwardedProposals({
      proposals: {
        returned: (data) => replica().returned(data),
        onLeaderReconnected: () => replica().onLeaderReconnected(),
      },
      leader: () => replica().node.leader,
      defer: (callback) => systemClock.defer(callback),
    }),
  };
}

// The configured URL comes first, so that members find each other even if all of them have moved.
function peerUpdater(
  transport: HttpTransport,
  settings: Settings,
): (members: readonly ReplicaMember[]) => void {
  let known: readonly NodeId[] = [];
  return (members) => {
    const current = members.map(({ nodeId }) => nodeId);
    for (const nodeId of known) if (!current.includes(nodeId)) transport.removePeer(nodeId);
    known = current;
    for (const { id, nodeId, address } of members) {
      const urls = [...new Set([settings.members.get(id) ?? address, address])];
      transport.addPeer(nodeId, urls);
      transport.updatePeer(nodeId, urls);
    }
  };
}
