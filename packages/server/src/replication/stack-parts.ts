// Creates the parts of a raft stack whose settings are long. raft-stack.ts calls these functions in order.

import { processLimits } from "@kv/http/internal/memory";
import type { NodeId, Snapshot } from "@kv/raft";
import type { HttpTransport } from "@kv/rafthttp";
import { fetchStatus } from "@kv/rafthttp/internal";
import { DeferredCommits } from "@kv/wal/internal";
import { Applier } from "../apply/applier.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { dialOptions, requestTimeoutMs } from "../config/config.ts";
import { levelOfWalFormat } from "../config/feature-level.ts";
import { MemberMemory } from "../memory/member-memory.ts";
import type { QuotaTable } from "../memory/quota-table.ts";
import { ConfChangeProposer } from "../propose/conf-change-proposer.ts";
import { IdGenerator } from "../propose/id-generator.ts";
import { Proposals } from "../propose/proposals.ts";
import { TimedSaves } from "./disk/disk-stall.ts";
import { FormatGuard } from "./disk/format-guard.ts";
import { InlineFsyncPolicy } from "./disk/inline-fsync.ts";
import type { Leadership } from "./leadership.ts";
import { membershipObserver } from "./peers/membership-observer.ts";
import type { StackContext } from "./raft-stack-deps.ts";
import type { FloorAgreement } from "./recovery/floor-agreement.ts";
import type { Replay } from "./replay.ts";
import { Snapshots } from "./snapshots.ts";

/** The number of possible starting points for request IDs, which are 256 IDs apart. */
const REQUEST_ID_STARTS = 2 ** 40;

/** The two ways into the raft log: requests and membership changes. They share one sequence of IDs. */
export interface Proposers {
  readonly ids: IdGenerator;
  readonly requests: Proposals;
  readonly membership: ConfChangeProposer;
}

/** Wraps the member's storage. A save passes `TimedSaves`, `InlineFsyncPolicy` and `FormatGuard`, in that order. */
export function wrapStorage(
  { started, clock, readCount, divergence, later }: StackContext,
  cluster: Cluster,
): { readonly disk: TimedSaves; readonly formatGuard: FormatGuard } {
  const now = (): number => clock.now();
  const { storage } = started;
  const commits = new DeferredCommits(clock);
  const formatGuard = new FormatGuard({
    storage: {
      save: (batch) =>
        batch.snapshot === null
          ? storage.save(commits.prepare(batch))
          : divergence.logId.saveBeforeSnapshot(batch.snapshot).then(() => storage.save(batch)),
      saveSnapshot: (snapshot) => storage.saveSnapshot(snapshot),
      raiseFormat: (format) => storage.raiseFormat(format),
      close: () => storage.close(),
    },
    formatLevel: levelOfWalFormat(started.format),
    featureLevel: () => cluster.featureLevel,
    onRaise: (level) => later.transport().requireFeatureLevel(level),
  });
  const stable = new InlineFsyncPolicy(formatGuard, readCount, now);
  return { disk: new TimedSaves(stable, now, () => later.node().status().isSaving), formatGuard };
}

export function createProposers(
  { config, started, clock, random, stats, later }: StackContext,
  leadership: Leadership,
  floorAgreement: FloorAgreement,
): Proposers {
  // Start at a random point, because the clock may repeat an earlier time, as on a board without an RTC
  // battery. A request with the ID of an existing entry would be applied in its place, on this member only.
  const ids = new IdGenerator(started.id, random(REQUEST_ID_STARTS));
  const timeoutMs = requestTimeoutMs(config);
  const requests = new Proposals({
    ids,
    timeoutMs,
    now: () => clock.now(),
    submit: (data) =>
      floorAgreement.isPending || later.snapshots().mustDelay(data.length)
        ? "dropped"
        : later.node().submit(data),
    term: () => later.node().term,
    defer: (callback) => clock.defer(callback),
    timeoutCause: (startMs) => leadership.timeoutCause(startMs),
    hasLostLeader: () => leadership.leaderlessMs >= 2 * config.electionMs,
    admission: { gate: () => later.memory().gate, store: started.store },
    clockBehindMs: () => (leadership.isOwn ? 0 : stats.clockBehindMs),
  });
  const membership = new ConfChangeProposer({
    ids,
    timeoutMs,
    submit: (change) => (floorAgreement.isPending ? "dropped" : later.node().submitConfChange(change)),
    term: () => later.node().term,
    after: (delayMs, callback) => clock.after(delayMs, callback),
  });
  return { ids, requests, membership };
}

export function createApplier(
  { started, clock, logger, stats, events, later }: StackContext,
  cluster: Cluster,
  replay: Replay,
  proposers: Proposers,
): Applier {
  const onRemoved = (id: NodeId): void => {
    if (id === started.id) return events.onRemoved("log");
    stats.removeFollower(id);
    later.peers().remove(id);
  };
  return new Applier(
    {
      ...proposers,
      now: () => clock.now(),
      store: started.store,
      cluster,
      members: membershipObserver({ logger, peers: later.peers, isLive: () => replay.isDone, onRemoved }),
      onHashRequest: () => {
        if (replay.isDone) events.onHashRequest();
      },
      onForeignEntry: (raftIndex) =>
        logger.warn("skipped an entry that is not a v2 request", { code: "non-v2-entry", raftIndex }),
    },
    started.memory.snapshot().meta,
  );
}

export function createSnapshots(context: StackContext, cluster: Cluster, applier: Applier): Snapshots {
  const { config, started, clock, logger, later } = context;
  const { store } = started;
  return new Snapshots(
    {
      snapshotCount: config.snapshotCount,
      catchUpEntries: config.snapshotCatchUpEntries,
      logger,
      freeze: () => {
        context.divergence.learnLogId(applier.index);
        return store.freezeWithLog();
      },
      savedEventCount: () => (store.changes.isDurable ? store.index - store.changes.startIndex : 0),
      featureLevel: () => cluster.featureLevel,
      confState: () => later.node().appliedConfState,
      save: async (index, confState, state, keep) => {
        await context.divergence.logId.saveBeforeSnapshot();
        await later.node().createSnapshot({ index, confState, data: state, ...keep });
      },
      logLimitBytes: () => later.memory().budget.limit.raftLogBytes,
      retainedLimitBytes: () => later.memory().budget.retainedLimitBytes,
      now: () => clock.now(),
      yieldLoop: () => new Promise((resolve) => clock.defer(resolve)),
      position: () => cluster.members().findIndex(({ id }) => id === started.id),
      sleep: (delayMs) => new Promise((resolve) => void clock.after(delayMs, resolve)),
      onFatal: context.events.onFatal,
    },
    applier.index,
    stateBytesOf(started.memory.snapshot()),
  );
}

export function createMemory(
  { config, started, clock, logger, abort }: StackContext,
  quotas: QuotaTable,
  transport: HttpTransport,
  cluster: Cluster,
): MemberMemory {
  const timeoutMs = requestTimeoutMs(config);
  return new MemberMemory({
    limits: processLimits(),
    quotas,
    store: started.store,
    logger,
    now: () => clock.now(),
    id: started.id,
    members: () => cluster.members(),
    isLearner: (id) => cluster.learner(id) !== null,
    onFatal: abort,
    isConnectedKv: (id) => transport.dialect(id) === "kv" && transport.activeSince(id) !== null,
    fetchStatus: (url) =>
      fetchStatus(url, { timeoutMs, ...dialOptions(config), clusterId: started.clusterId }),
  });
}

export function stateBytesOf({ data, source }: Snapshot): number {
  return source?.sizeBytes ?? data?.length ?? 0;
}
