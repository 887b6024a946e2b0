// Simulates clients that repeat their writes over a lossy network while members fail.
//
//   set up ─► writes and faults ─► all calls end ─► the held copies arrive ─► members converge ─► checks

import { EtcdError, Store } from "@kv/store";
import { KvError } from "../../../packages/server/src/errors/kv-error.ts";
import { call } from "../call.ts";
import type { SimCluster } from "../cluster.ts";
import { SimProcess } from "../environment/process.ts";
import type { World } from "../environment/world.ts";
import { Faults } from "../faults.ts";
import type { Incarnation } from "../machine.ts";
import { Recoveries } from "../recoveries.ts";
import { requestOf } from "../workloads/context.ts";
import { CallChecker } from "./call-checker.ts";
import { History } from "./history.ts";
import { Incidents } from "./incidents.ts";
import { LossyHttp, OTHER_USER } from "./lossy-http.ts";
import { FAULTY_MS, type RetryPlan } from "./plan.ts";
import { Writer, type Call } from "./writer.ts";

const APPLICATION_COUNT = 2;
const USER = "app";
const RESTRICTED_MS = 700;
const POLL_MS = 50;
/** Covers the longest outage, and a snapshot transfer that only TCP keepalive ends. */
const SETTLED_WITHIN_MS = 120_000;

/** One cluster with its applications. */
export class Retries {
  readonly #world: World;
  readonly #plan: RetryPlan;
  readonly #recoveries: Recoveries;
  readonly #history: History;
  readonly #incidents: Incidents;
  readonly #http: LossyHttp;

  constructor(world: World, plan: RetryPlan) {
    this.#world = world;
    this.#plan = plan;
    this.#recoveries = new Recoveries(world, plan.shape);
    this.#history = new History(world);
    this.#incidents = new Incidents(this.#recoveries);
    this.#http = new LossyHttp(this.#recoveries, plan);
    this.#history.follow(this.#cluster);
    this.#recoveries.onRecovery = (cluster) => this.#history.follow(cluster);
  }

  get #cluster(): SimCluster {
    return this.#recoveries.cluster;
  }

  async run(): Promise<void> {
    const [world, plan] = [this.#world, this.#plan];
    world.record(JSON.stringify(plan));
    world.after(SETTLED_WITHIN_MS, () =>
      world.violate("liveness", "the calls or the members did not settle"),
    );
    this.#sample();
    await this.#setUp();

    const faults = new Faults(this.#recoveries);
    for (const { atMs, fault } of plan.faults) world.after(atMs, () => faults.inject(fault));
    world.after(FAULTY_MS, () => (this.#http.isLossy = false));
    if (plan.crashAheadAtMs !== null) world.after(plan.crashAheadAtMs, () => this.#crashAheadOfDisk());
    const applications = Array.from({ length: APPLICATION_COUNT }, (_, number) =>
      this.#runApplication(number),
    );
    await Promise.all([...applications, this.#restrict(), this.#rise()]);

    faults.heal();
    await this.#converge();
    await this.#http.flush();
    await this.#converge();
    new CallChecker(this.#cluster, plan, this.#history, (await Promise.all(applications)).flat()).check();
    await this.#compareStates();
  }

  async #setUp(): Promise<void> {
    await this.#converge();
    if (!this.#plan.hasAuth) return;
    await this.#put("/2/roles/app", {
      role: "app",
      permissions: { kv: { read: ["/*"], write: ["/app/*"] } },
    });
    for (const user of [USER, OTHER_USER]) await this.#put(`/2/users/${user}`, { user, roles: ["app"] });
    await this.#put("/2/enabled", true);
    await this.#converge();
  }

  /** Runs one writer after another until the faults end. */
  async #runApplication(number: number): Promise<Call[]> {
    const [world, plan] = [this.#world, this.#plan];
    const name = `app${number}`;
    const caller = {
      host: { address: name, isPoweredOn: true, listener: null },
      process: new SimProcess(world, { clockOffsetMs: 0 }),
      login: null,
      commonName: USER,
      buffers: null,
      onChunk() {},
    };
    const endpoints = this.#cluster.founders.map(({ clientUrl }) => clientUrl);
    const proxied = endpoints.slice(0, number === 0 ? plan.proxiedCount : 0);
    const deps = {
      recoveries: this.#recoveries,
      http: this.#http,
      history: this.#history,
      incidents: this.#incidents,
      plan,
      caller,
      proxied,
    };
    const random = world.random(name);
    const calls: Call[] = [];
    while (this.#http.isLossy) {
      const hasRisen = this.#cluster.members.every(({ running }) => running?.server.featureLevel === 4);
      if (plan.riseAtMs !== null && hasRisen) world.count("sessionAfterRise");
      // A recovery may return to level 3.
      const mayFall = plan.faults.some(({ fault }) => ["restore", "forceNewCluster"].includes(fault.kind));
      const isAtLevel4 = plan.riseAtMs === null || (hasRisen && !mayFall);
      calls.push(...(await new Writer({ ...deps, random, isAtLevel4 }).run()));
    }
    return calls;
  }

  async #restrict(): Promise<void> {
    const { restriction } = this.#plan;
    if (restriction === null) return;
    const setRestricted = async (isRestricted: boolean): Promise<void> => {
      if (restriction.kind === "revocation")
        await this.#put(`/2/users/${USER}`, { user: USER, roles: isRestricted ? [] : ["app"] });
      else await this.#administer(({ usage }) => usage.setQuota("bytes", "/app", isRestricted ? 0 : 2 ** 30));
      this.#http.copies.isRestricted = isRestricted;
      this.#world.record(`${restriction.kind} ${isRestricted ? "starts" : "ends"}`);
    };
    await this.#world.sleep(restriction.atMs);
    this.#http.copies.mayBeRevoked = restriction.kind === "revocation";
    await setRestricted(true);
    await this.#world.sleep(RESTRICTED_MS);
    await setRestricted(false);
  }

  async #rise(): Promise<void> {
    if (this.#plan.riseAtMs === null) return;
    await this.#world.sleep(this.#plan.riseAtMs);
    await this.#administer((server) => server.raiseFeatureLevel(4));
  }

  /** Cuts a member's power when it has applied a write before its own fsync, and later sends it a copy of that write. */
  #crashAheadOfDisk(): void {
    const world = this.#world;
    const victim = this.#cluster.machine(world.random("crash ahead").pick(["leader", "follower"]));
    victim.disk.slowDown(1_000, 300);
    this.#history.onApplied = (tag, { machine }) => {
      if (machine !== victim || !this.#http.isLossy || victim.disk.contains(tag, "durable")) return;
      this.#history.onApplied = () => {};
      this.#http.copies.unsynced = { tag, machine };
      world.after(0, () => {
        victim.crash(true, 10);
        victim.disk.heal();
      });
      world.after(20, () => this.#http.resend(tag, victim));
    };
  }

  #put(path: string, value: unknown): Promise<void> {
    return this.#administer(async (server) =>
      server.do(requestOf("PUT", path, { val: JSON.stringify(value) })),
    );
  }

  /** Sends an idempotent request to the leader until it succeeds. */
  async #administer(request: (server: Incarnation["server"]) => Promise<unknown>): Promise<void> {
    for (; ; await this.#world.sleep(4 * POLL_MS)) {
      const { running } = this.#cluster.machine("leader");
      try {
        if (running !== null && (await call(running, request)) !== null) return;
      } catch (error) {
        if (!(error instanceof EtcdError || error instanceof KvError)) throw error;
      }
    }
  }

  /** Waits until all members are ready, at feature level 3 or above, and at the same store index. */
  async #converge(): Promise<void> {
    const isCurrent = ({ server, isStopping }: Incarnation): boolean =>
      !isStopping &&
      server.isHealthy() &&
      server.featureLevel >= 3 &&
      server.etcdIndex === this.#cluster.mostAdvanced()?.server.etcdIndex;
    const hasConverged = ({ operator, members }: SimCluster): boolean =>
      !operator.isChanging && members.every(({ running }) => running !== null && isCurrent(running));
    while (!hasConverged(this.#cluster)) await this.#world.sleep(POLL_MS);
  }

  /** Runs `cluster verify` until every member reports a hash. */
  async #compareStates(): Promise<void> {
    let hashes: (string | null)[] = [null];
    while (hashes.includes(null))
      await this.#administer(async ({ maintenance }) => {
        hashes = Object.values((await maintenance.verifyState()).members);
      });
    if (new Set(hashes).size > 1)
      this.#world.violate("same-state", `the state hashes are ${hashes.join(" ")}`);
    this.#world.count("statesCompared");
  }

  /** Checks each store's invariants, and notes the ready members, which recoveries need to know. */
  #sample(): void {
    const cluster = this.#cluster;
    this.#world.after(2 * POLL_MS, () => this.#sample());
    for (const member of cluster.running) {
      const { machine, server } = member;
      const { store } = server.localState;
      if (!(store instanceof Store)) throw new Error("a member has no store");
      store.checkInvariants();
      if (!server.readiness.isReady) continue;
      cluster.firstReady ??= { clusterId: server.clusterId, raftIndex: server.raftIndex };
      machine.lastReady = member;
      machine.hasData = true;
    }
  }
}
