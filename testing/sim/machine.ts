// A machine that runs one member under a supervisor, as systemd runs kvd. It reports a violation if the member
// exits or fails to start without an injected reason.

import type { LogFields, Logger } from "@kv/http";
import { MessageType, type NodeId } from "@kv/raft";
import { decodeMessage } from "@kv/raft/codec";
import type { HttpHandler } from "@kv/rafthttp";
import type { ServerOptions } from "../../packages/server/src/config/config.ts";
import { ClusterDataError, reasonOf, StartError } from "../../packages/server/src/errors/fatal-errors.ts";
import { createServer, type EtcdServer } from "../../packages/server/src/server.ts";
import { LOGGED } from "./coverage.ts";
import { SimDisk } from "./environment/disk.ts";
import type { Host, SimNetwork } from "./environment/network.ts";
import { peerNetwork } from "./environment/peer-http.ts";
import { SimProcess } from "./environment/process.ts";
import type { World } from "./environment/world.ts";
import type { RandomStream } from "./shared.ts";
import { checkAfterEachStep } from "./state-checks.ts";

/** The supervisor's delay before it restarts a process that has exited by itself. */
const RESTART_MS = 500;

export const DATA_DIR = "/data";

/** One process run of a member. */
export interface Incarnation {
  readonly machine: Machine;
  readonly process: SimProcess;
  readonly server: EtcdServer;
  /** Whether a graceful shutdown has begun. */
  isStopping: boolean;
}

export interface MachineDeps {
  readonly network: SimNetwork;
  readonly random: (purpose: string) => RandomStream;
  readonly options: (machine: Machine) => Omit<ServerOptions, "name" | "dataDir">;
  readonly onStarted: (incarnation: Incarnation) => void;
}

/** A machine with its disk, its wall clock and at most one process. */
export class Machine implements Host {
  readonly name: string;
  readonly address: string;
  readonly disk: SimDisk;
  isPoweredOn = true;
  listener: { readonly process: SimProcess; handler: HttpHandler } | null = null;
  /** Null while the process is down or starting. */
  running: Incarnation | null = null;
  /** Null until the member has started or has been added. */
  id: NodeId | null = null;
  /** Whether the operator has requested the member's removal. */
  isRemoved = false;
  /** Whether the removal has been applied. Until then the member restarts, because the quorum may need it. */
  isRetired = false;
  /** Whether the member has been a ready voter on its current disk. */
  hasData = false;
  /** The latest process that was seen to be ready. Its store stays readable after it has exited. */
  lastReady: Incarnation | null = null;
  /** The IDs whose data this machine has lost. */
  readonly lostIds = new Set<NodeId>();
  /** Whether the machine has neither data nor a member to start as, until the operator adds it. */
  isStray = false;
  /** Whether the machine belongs to a previous cluster, so that its member must stop. */
  isStale = false;
  /** Whether the member has rejected etcd's data. */
  hasRejected = false;
  /** Whether the supervisor is turned off. */
  isDisabled = false;
  /** Whether the member starts with --force-new-cluster. After that start, it is restarted without the flag. */
  isForced = false;
  /** Whether the last start had that flag, in which case the next start would ignore it. */
  wasForced = false;
  /** How far the wall clock is ahead of true time. */
  clockOffsetMs = 0;
  clockSetAtMs = 0;
  /** When the member last sent a proposal by POST, and last restored a snapshot from the leader. */
  postedProposalAtMs = -1;
  restoredAtMs = -1;
  /** The code that the next start runs. */
  release: typeof createServer = createServer;
  /** Called before each start. */
  beforeStart: () => void = () => {};
  /** Called when the member has saved a snapshot of its own. */
  onSnapshotSaved: (raftIndex: number) => void = () => {};
  readonly #deps: MachineDeps;
  readonly #world: World;
  readonly #random: RandomStream;
  /** The supervisor starts nothing before this time. */
  #downUntilMs = 0;

  constructor(number: number, deps: MachineDeps) {
    this.name = `m${number}`;
    this.address = `10.0.0.${number + 1}`;
    this.#deps = deps;
    this.#world = deps.network.world;
    this.#random = deps.random(this.name);
    this.disk = new SimDisk(this.#world, deps.random(`disk ${this.name}`));
  }

  get peerUrl(): string {
    return `http://${this.address}:2380`;
  }

  get clientUrl(): string {
    return `http://${this.address}:2379`;
  }

  /** Starts the process after `delayMs`, which may be infinite. Replaces an earlier schedule. */
  startAfter(delayMs: number): void {
    this.#downUntilMs = this.#world.nowMs + delayMs;
    if (Number.isFinite(delayMs)) this.#world.after(delayMs, () => this.#maybeStart());
  }

  /** Kills the process. A power loss also silences its connections and loses unsynced writes. */
  crash(isPowerLoss: boolean, downMs: number): void {
    if (this.listener === null) return;
    if (isPowerLoss) {
      this.isPoweredOn = false;
      this.disk.losePower();
    }
    this.#exit(isPowerLoss ? "lost power" : "was killed", downMs);
  }

  /** Powers the machine off, and starts it with an empty disk and the same flags. */
  loseDisk(downMs: number): void {
    this.crash(true, downMs);
    if (this.hasData && this.id !== null) this.lostIds.add(this.id);
    this.hasData = false;
    this.disk.erase();
    this.startAfter(downMs);
  }

  /** Shuts the member down gracefully, as SIGTERM does. */
  stop(downMs: number): void {
    const { running } = this;
    if (running === null || running.isStopping) return;
    running.isStopping = true;
    const shutDown = async (): Promise<void> => {
      await running.server.close();
      if (running.process.isAlive) this.#exit("shut down", downMs);
    };
    running.process.run(() => void shutDown());
  }

  #maybeStart(): void {
    if (this.isDisabled) return;
    if (this.listener === null && this.#world.nowMs >= this.#downUntilMs) void this.#run();
  }

  async #run(): Promise<void> {
    this.isPoweredOn = true;
    this.beforeStart();
    const process = new SimProcess(this.#world, this);
    // kvd listens first, and holds requests until the member has started.
    const started = Promise.withResolvers<HttpHandler>();
    const listener = {
      process,
      handler: (async (request) => (await started.promise)(request)) as HttpHandler,
    };
    const serve = (handler: HttpHandler): void => started.resolve((listener.handler = handler));
    this.listener = listener;
    this.#world.record(`${this.name} starts`);
    try {
      const server = await this.#createServer(process, serve);
      if (!process.isAlive) return;
      this.id = server.id;
      this.wasForced = this.isForced;
      if (this.isForced) this.#world.after(this.#random.below(1_000), () => process.run(() => this.stop(10)));
      this.isForced = false;
      this.running = { machine: this, process, server, isStopping: false };
      serve(server.peerHandler);
      checkAfterEachStep(this.#world, this.name, process, server);
      this.#deps.onStarted(this.running);
      if ((await server.stopped) === "closed" || !process.isAlive) return;
      if (!this.isRemoved && !this.isStray)
        this.#world.violate("healthy-member-stopped", `${this.name} stopped as removed`);
      this.#world.count("removedMemberStopped");
      this.#exit("was removed", Number.POSITIVE_INFINITY);
    } catch (error) {
      if (process.isAlive) this.#failed(error);
    }
  }

  #createServer(process: SimProcess, onWaiting: (handler: HttpHandler) => void): Promise<EtcdServer> {
    const onPost = (body: Uint8Array): void => {
      if (decodeMessage(body).type !== MessageType.Prop) return;
      this.#world.count("proposalPosted");
      this.postedProposalAtMs = this.#world.nowMs;
    };
    return this.release(
      {
        name: this.name,
        dataDir: DATA_DIR,
        forceNewCluster: this.isForced,
        initialAdvertisePeerUrls: [this.peerUrl],
        advertiseClientUrls: [this.clientUrl],
        peerNetwork: peerNetwork({ network: this.#deps.network, host: this, process, onPost }),
        ...this.#deps.options(this),
      },
      {
        onWaiting,
        clock: process,
        fileSystem: this.disk.mount(process),
        random: (n) => this.#random.below(n),
        logger: this.#logger(process),
      },
    );
  }

  #failed(error: unknown): void {
    // A join fails if no peer is ready, or if the peer that responds has an older member list.
    const isJoin = error instanceof StartError && (error.code === "E_JOIN" || error.code === "E_VERSION");
    // An older list may also have the member that the operator has replaced at this peer URL.
    const isReplacedId =
      error instanceof StartError && [...this.lostIds].some((id) => id === error.fields["member"]);
    if (this.disk.hasFailed) this.#world.count("stoppedByFullDisk");
    else if (error instanceof StartError && error.fields.code === "takeover-rejected")
      this.hasRejected = true;
    else if (this.isStale && error instanceof ClusterDataError) this.#world.count("staleMemberStopped");
    else if (this.isStray && error instanceof StartError) this.#world.count("strayRejected");
    else if (isJoin || isReplacedId) this.#world.count("joinRetried");
    else if (!this.isRemoved)
      this.#world.violate("healthy-member-stopped", `${this.name}: ${describe(error)}`);
    this.#exit(`failed: ${reasonOf(error)}`, this.isRetired ? Number.POSITIVE_INFINITY : RESTART_MS);
  }

  #exit(reason: string, downMs: number): void {
    const process = this.listener?.process;
    this.listener = null;
    this.running = null;
    this.#world.record(`${this.name} ${reason}`);
    process?.exit();
    this.startAfter(downMs);
  }

  /** Counts rare paths by their log messages, and adds the log output to the trace. */
  #logger(process: SimProcess): Logger {
    const log = (message: string, fields?: LogFields): void => {
      if (!process.isAlive) return;
      const kind = LOGGED.get(String(fields?.["code"] ?? message));
      if (kind !== undefined) this.#world.count(kind);
      if (kind === "snapshotSaved") this.onSnapshotSaved(Number(fields?.["raftIndex"]));
      if (kind === "snapshotRestored") this.restoredAtMs = this.#world.nowMs;
      // No simulated member runs an older kvd, so the floor agreement must never be cancelled.
      if (fields?.["code"] === "index-floor-skipped")
        this.#world.violate("index-reused", `${this.name}: ${message}`);
      if (this.#world.isTracing)
        this.#world.trace(`  ${this.name}: ${message} ${JSON.stringify(fields ?? {})}`);
    };
    const logger: Logger = { debug() {}, info: log, notice: log, warn: log, error: log, child: () => logger };
    return logger;
  }
}

function describe(error: unknown): string {
  return error instanceof Error && error.cause !== undefined
    ? `${error.message}: ${describe(error.cause)}`
    : reasonOf(error);
}
