// A stateless server for the v2 API. Reads come from the mirror, and writes become etcd 3 transactions. Start
// reading the package here.
//
//   request ─► Gateway ─► Writer ─► EtcdClient ─► etcd
//                 ▲                                │ one watch
//                 └── RevisionWaiter ◄── Mirror ◄── MirrorWatcher

import {
  MemberError,
  systemClock,
  waitUntilReady,
  type RequestContext,
  type FollowerStats,
  type GatewayServer,
  type LocalState,
  type Member,
  type RaftStatus,
  type Readiness,
  type Request,
  type Result,
  type SelfStats,
  type TxnService,
} from "@kv/server";
import { validateRequest, memberId, RELEASE } from "@kv/server/internal/member";
import {
  ErrorCode,
  EtcdError,
  Listing,
  type Store,
  type StoreEvent,
  type StoreStats,
  type TxnResult,
} from "@kv/store";
import { cleanPath } from "@kv/store/internal";
import { CALL_TIMEOUT_MS, EtcdClient } from "./etcd/client.ts";
import { etcdErrorOf } from "./errors.ts";
import type { GatewayOptions } from "./options.ts";
import { start } from "./startup.ts";
import { Expiry } from "./write/expiry.ts";
import { MirrorWatcher } from "./cache/watcher.ts";
import { Gate } from "./cutover.ts";
import { CompactionCheck } from "./checks/compaction.ts";
import { isStorePath, KEYS_ROOT, Layout } from "./layout.ts";
import { Leases } from "./write/leases.ts";
import { parseLeaseId } from "./write/lease-ids.ts";
import { Mirror } from "./cache/mirror.ts";
import { StallDetector } from "./cache/stall-detector.ts";
import { Planner } from "./write/txn-planner.ts";
import { RevisionWaiter, raftError } from "./cache/revision-waiter.ts";
import { QuorumReader } from "./quorum-reader.ts";
import { GatewayReadiness } from "./readiness.ts";
import { EtcdErrorLog } from "./checks/write-errors.ts";
import { Registry } from "./registry.ts";
import { PauseDetector } from "./write/pause-detector.ts";
import { KeyMutex } from "./write/key-mutex.ts";
import type { KvTxn } from "./write/kv-txn-planner.ts";
import { KvTxnWriter } from "./write/kv-txn-writer.ts";
import { assertConnected, cancellationCheck } from "./write/disconnects.ts";
import { Writer } from "./write/writer.ts";

/** Longer than the 5 s for which a killed migration's hold persists. */
const HELD_MAX_MS = 9_000;

/** `Role.Leader` of @kv/raft. */
const LEADER = 2;

/** `NONE` of @kv/raft. */
// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the one id that is not made of a name
const NO_LEADER = "0" as Member["id"];

/** Serves the v2 API from the v3 keys of an etcd cluster. */
export class Gateway implements GatewayServer, AsyncDisposable {
  readonly mode = "gateway";
  readonly featureLevel = 0;
  /** @internal */
  readonly hasV3Api = false;
  /** @internal */
  readonly recoveryEpoch = 0;
  /** @internal */
  readonly logId = null;
  /** Derived from the prefix, so it is the same on all gateways and is known before etcd responds. */
  readonly clusterId: string;
  readonly readiness: Readiness;
  readonly localState: LocalState;
  /** Transactions. All writes of one share an index, and a write can only keep the lease that its key has. */
  readonly txn: TxnService = {
    read: (txn) => this.#servingStore().transact({ ...txn, writes: [], time: 0n }),
    commit: (txn, context) => this.#commit(txn, context),
  };
  /** Resolves when the gateway is ready or closed. Rejects if it can never start. */
  readonly started: Promise<void>;
  /** Admits key and auth requests, which may have to be proxied to etcd's v2 API. */
  readonly gate: Gate;
  readonly #readiness = new GatewayReadiness(CALL_TIMEOUT_MS);
  readonly #options: GatewayOptions;
  readonly #client: EtcdClient;
  readonly #revisions = new RevisionWaiter(CALL_TIMEOUT_MS);
  readonly #mirror: Mirror;
  readonly #quorumReader: QuorumReader;
  readonly #writer: Writer;
  readonly #txnWriter: KvTxnWriter;
  readonly #mirrorWatcher: MirrorWatcher;
  readonly #stallDetector: StallDetector;
  readonly #expiry: Expiry;
  readonly #registry: Registry;
  readonly #compactionCheck: CompactionCheck;
  readonly #postMutex = new KeyMutex();
  readonly #pauseDetector = new PauseDetector();
  readonly #errorLog: EtcdErrorLog;
  readonly #startTimeMs: number;
  #isClosed = false;

  /** Starts connecting to etcd immediately. */
  constructor(options: GatewayOptions) {
    const { logger, now } = options;
    this.#options = options;
    this.readiness = this.#readiness;
    this.clusterId = memberId([`prefix:${options.prefix}`], "gateway", null);
    this.#startTimeMs = Number(now() / 1_000_000n);
    this.#client = new EtcdClient({
      ...options,
      onEndpoint: (endpoint, reason) => {
        if (endpoint === null)
          logger.warn("no etcd endpoint is available; retrying", { code: "etcd-unreachable", reason });
        else logger.info("connected to etcd", { endpoint });
      },
      onClusterMismatch: (endpoint) =>
        logger.warn("ignoring an endpoint that belongs to another cluster", {
          code: "etcd-cluster-mismatch",
          endpoint,
        }),
    });
    const layout = new Layout(options.prefix);
    this.#errorLog = new EtcdErrorLog(logger);
    const deps = {
      client: this.#client,
      layout,
      revisions: this.#revisions,
      errorLog: this.#errorLog,
      logger,
      now,
    };
    this.#mirror = new Mirror(layout, this.#revisions, now);
    this.#mirror.limitWatchHistory(options.watchHistoryBytes);
    this.localState = {
      store: this.#mirror.store,
      clock: systemClock,
      outage: () => {
        if (this.#mirror.controlKeys.servesV2) return "unavailable";
        if (this.#isClosed) return "stopping";
        return this.isHealthy() ? null : "no-leader";
      },
    };
    const planner = new Planner(this.#mirror, layout);
    const leases = new Leases(this.#client, now);
    this.#quorumReader = new QuorumReader({
      ...deps,
      mirror: this.#mirror,
      planner,
      isFollowing: () => this.#mirrorWatcher.isFollowing,
    });
    this.#writer = new Writer({ ...deps, planner, leases });
    this.#txnWriter = new KvTxnWriter({
      ...deps,
      planner,
      leases,
      mirror: this.#mirror,
      writer: this.#writer,
      postMutex: this.#postMutex,
    });
    this.#registry = new Registry(
      { client: this.#client, layout, controlKeys: () => this.#mirror.controlKeys },
      options,
    );
    this.gate = new Gate({
      timeoutMs: HELD_MAX_MS,
      isRegistered: () => this.#registry.isConfirmed,
      onDrained: (heldAt) => {
        if (options.supportsCutover === true) void this.#registry.confirmHold(heldAt);
      },
      onSwitch: (api) => logger.notice("switched the API that serves keys and users", { api }),
    });
    this.#mirrorWatcher = new MirrorWatcher({ ...deps, mirror: this.#mirror, gate: this.gate });
    this.#stallDetector = new StallDetector(deps);
    this.#compactionCheck = new CompactionCheck(deps);
    this.#expiry = new Expiry({
      mirror: this.#mirror,
      leases,
      now,
      remove: (node) => this.#writer.expire(node),
    });
    this.started = start({
      ...deps,
      options,
      registry: this.#registry,
      mirrorWatcher: this.#mirrorWatcher,
      expiry: this.#expiry,
      isClosed: () => this.#isClosed,
      onReady: () => {
        this.#readiness.becomeReady();
        this.#compactionCheck.start();
      },
    });
    this.started.catch(() => {}); // avoids an unhandled rejection if the caller does not await it
  }

  /** The member ID, derived from the name and client URLs. */
  get id(): Member["id"] {
    return this.#registry.self.id;
  }

  /**
   * Every healthy gateway reports itself as the leader. One that has lost etcd reports no leader, as a member
   * would, so that watching clients fail over.
   */
  get leader(): Member["id"] {
    return this.isHealthy() ? this.id : NO_LEADER;
  }

  get etcdIndex(): number {
    return this.#mirror.store.index;
  }

  get raftIndex(): number {
    return this.#mirror.store.index;
  }

  get reloadCount(): number {
    return this.#mirror.adoptedCount;
  }

  get raftTerm(): number {
    return this.#client.raftTerm;
  }

  get version(): string {
    return RELEASE.version;
  }

  get clusterVersion(): string {
    return RELEASE.version.replace(/\d+$/, "0");
  }

  members(): readonly Member[] {
    return this.#registry.members;
  }

  do(request: Request, context?: RequestContext): Result | Promise<Result> {
    if (!this.#readiness.isReady) {
      const own = { ...request };
      return waitUntilReady(this.#readiness, context).then(() => this.do(own, context));
    }
    const store = this.#servingStore();
    switch (request.method) {
      case "GET":
      case "HEAD":
        // As in etcd, `quorum` takes precedence over `wait`, and HEAD is always served from memory.
        if (request.quorum && request.method === "GET")
          return this.#resultOf(this.#quorumReader.read(ownCopy(request)));
        if (request.wait && request.method === "GET")
          return { event: null, listing: null, watcher: this.#mirror.watch(request.path, request) };
        return resultOf(store.read(request.path, request));
      case "PUT":
      case "DELETE":
      case "POST":
        return context !== undefined && this.#pauseDetector.isRecent
          ? this.#changeIfConnected(ownCopy(request), context)
          : this.#change(ownCopy(request), context);
      case "QGET":
      case "SYNC":
    }
    throw new EtcdError(ErrorCode.InvalidField, `${request.method} is not a client method`, 0);
  }

  async readBarrier(context?: RequestContext): Promise<void> {
    if (!this.#readiness.isReady) await waitUntilReady(this.#readiness, context);
    await this.#translated(this.#quorumReader.barrier());
  }

  /** Describes a v3 client's lease. Leases without a key here may belong to other applications, and stay hidden. @internal */
  async externalLease(id: string): ReturnType<GatewayServer["externalLease"]> {
    const { leases } = this.#servingStore();
    if (leases.keyCountOf(id) === 0) return null;
    const { ttl, grantedTtl = ttl } = await this.#translated(this.#client.leaseTtl(parseLeaseId(id)));
    return ttl < 0 ? null : { ttl: grantedTtl, remaining: ttl, paths: leases.keysOf(id) };
  }

  peek(path: string): string | null {
    return this.#mirror.store.peek(path);
  }

  names(path: string): readonly string[] {
    return this.#mirror.store.names(path);
  }

  isHealthy(): boolean {
    const isWatching = this.#mirrorWatcher.isAlive && !this.#stallDetector.isStalled;
    return this.#readiness.isReady && isWatching && this.#registry.isEtcdResponding;
  }

  addMember(): Promise<Member> {
    return Promise.reject(membershipUnsupported());
  }

  removeMember(id: Member["id"]): Promise<void> {
    return Promise.reject(this.#memberChangeError(id));
  }

  updateMember(id: Member["id"]): Promise<void> {
    return Promise.reject(this.#memberChangeError(id));
  }

  selfStats(): SelfStats {
    return {
      name: this.#options.name,
      id: this.id,
      state: "StateLeader",
      startTimeMs: this.#startTimeMs,
      leader: this.id,
      leaderStartTimeMs: this.#startTimeMs,
      recvAppendRequestCount: 0,
      recvPackageRate: 0,
      recvBandwidthRate: 0,
      sendAppendRequestCount: 0,
      sendPackageRate: 0,
      sendBandwidthRate: 0,
    };
  }

  leaderStats(): ReadonlyMap<Member["id"], FollowerStats> {
    return new Map();
  }

  /** Whether the gateway is connected to etcd, and the last revision that it applied. */
  get connection(): { readonly isConnected: boolean; readonly revision: number } {
    return { isConnected: this.#client.endpoint !== null, revision: this.#revisions.revision };
  }

  /** Counts the writes of all gateways, but only this gateway's reads and failures. */
  storeStats(): StoreStats {
    return this.#mirror.store.stats();
  }

  raftStatus(): RaftStatus {
    const { id, raftTerm: term, etcdIndex: commit } = this;
    return { id, term, vote: id, commit, lead: id, role: LEADER, progress: {} };
  }

  /** Deregisters the gateway and fails pending requests. Idempotent. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#expiry.stop();
    this.#stallDetector.stop();
    this.#pauseDetector.stop();
    this.#compactionCheck.stop();
    this.#mirrorWatcher.close();
    await this.#registry.close();
    this.#revisions.stop();
    this.#client.close();
  }

  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #servingStore(): Store {
    const { store, controlKeys } = this.#mirror;
    if (controlKeys.servesV2) throw raftError("etcdserver: the keys were rolled back to etcd's v2 API");
    return store;
  }

  #memberChangeError(id: Member["id"]): MemberError {
    const isKnown = this.members().some((member) => member.id === id);
    return isKnown ? membershipUnsupported() : new MemberError("E_ID_NOT_FOUND", "membership: ID not found");
  }

  #change(request: Request, context?: RequestContext): Promise<Result> {
    const isCancelled = cancellationCheck(context);
    if (request.method !== "POST") return this.#resultOf(this.#writer.execute(request, isCancelled));
    const deadlineMs = performance.now() + CALL_TIMEOUT_MS;
    return this.#postMutex.run(request.path, async () => {
      // After the deadline, the client has timed out and may have retried.
      if (performance.now() < deadlineMs) return this.#resultOf(this.#writer.execute(request, isCancelled));
      throw raftError("etcdserver: request timed out waiting for earlier POSTs to this directory");
    });
  }

  async #changeIfConnected(request: Request, context: RequestContext): Promise<Result> {
    await assertConnected(context);
    return this.#change(request, context);
  }

  async #commit(txn: KvTxn, context?: RequestContext): Promise<TxnResult> {
    if (!this.#readiness.isReady) await waitUntilReady(this.#readiness, context);
    this.#servingStore();
    if (context !== undefined && this.#pauseDetector.isRecent) await assertConnected(context);
    return this.#translated(this.#txnWriter.execute(txn, cancellationCheck(context)));
  }

  /** Logs etcd's errors and converts them for clients. */
  async #translated<T>(operation: Promise<T>): Promise<T> {
    try {
      return await operation;
    } catch (error) {
      this.#errorLog.report(error);
      throw etcdErrorOf(error);
    }
  }

  async #resultOf(operation: Promise<StoreEvent | Listing>): Promise<Result> {
    try {
      return resultOf(await operation);
    } catch (error) {
      this.#errorLog.report(error);
      throw etcdErrorOf(error);
    }
  }
}

/** Validates and copies a request before it is sent to etcd. */
function ownCopy(request: Request): Request {
  const own = validateRequest(request);
  if (isStorePath(cleanPath(own.path))) return own;
  throw new EtcdError(ErrorCode.InvalidField, `${own.path} is outside the key namespace ${KEYS_ROOT}`, 0);
}

function resultOf(done: StoreEvent | Listing): Result {
  return done instanceof Listing
    ? { event: null, listing: done, watcher: null }
    : { event: done, listing: null, watcher: null };
}

function membershipUnsupported(): MemberError {
  return new MemberError("E_ELSEWHERE", "this is a gateway: change members through the v3 API of etcd");
}
