// Connects a replica to the HTTP transport.

import { randomInt } from "node:crypto";
import { NONE, type Message } from "@kv/raft";
import { systemClock, type StableStorage } from "@kv/raft/node";
import { runReplica, type AnyMachine, type ReplicaDriver } from "@kv/raft/replica";
import type { StoredMembership } from "@kv/raft/internal";
import {
  HttpTransport,
  systemClock as transportClock,
  type HttpHandler,
  type PeerStats,
  type RaftReceiver,
} from "@kv/rafthttp";
import { forwardedProposals, WarningLimiter } from "@kv/rafthttp/internal";
import { WalError, type OpenedStorage } from "@kv/wal";
import { DeferredCommits } from "@kv/wal/internal";
import { BootstrapGuard } from "./bootstrap-guard.ts";
import type { Identity } from "./identity.ts";
import { divergenceGuard } from "./log-divergence.ts";
import type { Settings } from "./options.ts";
import { peerHandler } from "./peer-api.ts";
import { PeerDirectory } from "./peer-directory.ts";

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
  readonly stored: StoredMembership;
  readonly machine: AnyMachine<Command, Result>;
  /** Called once after the replica and its transport have stopped. */
  readonly onStop: () => Promise<void>;
}

/** Starts the replica and its transport, and restores the snapshot. Returns the peer port's handler. */
export async function connect<Command, Result>(
  options: ConnectOptions<Command, Result>,
): Promise<{ readonly replica: ReplicaDriver<Command, Result>; readonly handler: HttpHandler }> {
  const { settings, identity, storage, stored, machine, onStop } = options;
  const { address, tls, logger, dir } = settings;
  const { id, nodeId, clusterId, bootstrap } = identity;
  const { spoolSnapshot } = storage.stable;
  let replica: ReplicaDriver<Command, Result>;
  let isRunning = false;
  let logId: string | null = null;
  const firstNonce = (): number | null =>
    stored.firstNonce ?? (isRunning ? replica.firstNonce : null) ?? null;
  const deliver = (message: Message): void => (guard ?? replica).step(message);
  const divergence = divergenceGuard({
    identity,
    logger,
    replica: () => replica,
    firstNonce,
    query: (peer, subject) => peers.query(peer, subject),
    deliver,
    isStopped: () => isStopped,
    onError: (error) => failure.abort(error),
  });
  // Except for `logId`, the transport calls its receiver only after I/O, by which time `replica` is set.
  const transport: HttpTransport = new HttpTransport(
    { id: nodeId, clusterId, peerUrls: [address], tls, ...PROTOCOL },
    {
      receiver: {
        ...receiverFor(
          () => replica,
          (message) => {
            if (!divergence.holds(message)) deliver(message);
          },
        ),
        spoolSnapshot: (state, meta) =>
          spoolSnapshot(state, meta).catch((error: unknown) => {
            // A disk error is fatal. After any other error, the leader resends the snapshot.
            if (error instanceof WalError && error.code === "E_FAILED") failure.abort(error);
            throw error;
          }),
        logId: () => (logId ??= firstNonce()?.toString(16) ?? null),
        handshake: divergence.handshake,
      },
      stats: NO_STATS,
      clock: transportClock,
      logger,
    },
  );
  const peers = new PeerDirectory(transport, settings, identity, stored);
  const step = (message: Message): void => replica.step(message);
  const guard = identity.isUnconfirmed === true ? new BootstrapGuard({ dir, identity, peers, step }) : null;
  const failure = new AbortController();
  let isStopped = false;
  let isRestored = storage.snapshot === null;
  let onRestored: (() => void) | undefined;
  try {
    replica = runReplica({
      self: { id, nodeId, address },
      ...(storage.isNew && bootstrap !== null ? { bootstrap } : {}),
      ...(guard === null ? {} : { confirmed: guard.confirmed }),
      failure: failure.signal,
      ...settings.driver,
      machine,
      memory: storage.memory,
      stable: withDeferredCommits(storage.stable),
      snapshotFiles: storage.stable.snapshotFiles,
      // The peers are unknown until the snapshot is restored.
      transport: { send: (messages) => transport.send(isRestored ? messages : []) },
      reportsSnapshots: true,
      clock: systemClock,
      random: (n) => randomInt(n),
      isReachable: async (member) => (await peers.query(member.nodeId)) !== null,
      onApplyError: (error) =>
        logger.error("the state machine failed to apply a command", {
          code: "machine-apply-failed",
          reason: String(error),
        }),
      onSnapshotError: (error) =>
        logger.error("the state machine failed to take a snapshot", {
          code: "machine-snapshot-failed",
          reason: String(error),
        }),
      onLeaderChange(leader) {
        if (leader !== null) logger.info("leader changed", { leader });
        settings.onLeaderChange(leader);
      },
      onMembers(members) {
        logger.addNames(members);
        peers.setMembers(members);
        isRestored = true;
        onRestored?.();
      },
      async onStop() {
        isStopped = true;
        try {
          await guard?.close();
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
  isRunning = true;
  replica.node.on("leader", ({ lead }) => {
    if (lead !== NONE) guard?.onLeader();
    if (lead !== NONE && lead !== nodeId) divergence.compareWith(lead);
  });
  const warnings = new WarningLimiter(logger, transportClock);
  replica.node.on("snapshotUnreadable", ({ index, error }) =>
    warnings.warn("cannot read the snapshot for a follower; writing a new one", {
      code: "snapshot-unreadable",
      raftIndex: index,
      reason: String(error instanceof Error ? (error.cause ?? error) : error),
    }),
  );
  if (!isRestored) {
    // Listen for the error instead of `stopped`, whose later rejection must stay unhandled.
    const hasFailed = await new Promise<boolean>((resolve) => {
      onRestored = () => resolve(false);
      replica.node.on("error", () => resolve(true));
    });
    if (hasFailed) await replica.stopped;
  }
  const handler = peerHandler({
    identity,
    replica,
    memory: storage.memory,
    raftHandler: transport.handler,
    announce: (from, url) => peers.announce(from, url),
  });
  return { replica, handler };
}

function withDeferredCommits(stable: StableStorage): StableStorage {
  const commits = new DeferredCommits(transportClock);
  return {
    save: (batch) => stable.save(commits.prepare(batch)),
    saveSnapshot: (snapshot) => stable.saveSnapshot(snapshot),
    close: () => stable.close(),
  };
}

function receiverFor<Command, Result>(
  replica: () => ReplicaDriver<Command, Result>,
  process: RaftReceiver["process"],
): RaftReceiver {
  return {
    process,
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
