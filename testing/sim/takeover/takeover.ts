// Simulates --replace-etcd3 on the files of a stopped etcd cluster. Members crash at any disk operation, disks fill up,
// and etcd is started again by accident. After a rejection, the operator follows its hint.

import { isDeepStrictEqual } from "node:util";
import { newRequest } from "../../../packages/server/src/entries/v2/request.ts";
import type { EtcdServer } from "../../../packages/server/src/server.ts";
import { SimNetwork } from "../environment/network.ts";
import type { World } from "../environment/world.ts";
import { DATA_DIR, Machine } from "../machine.ts";
import type { RandomStream, SimulatedDisk } from "../shared.ts";
import { EtcdCluster, type EtcdMember } from "./etcd-cluster.ts";
import { CLUSTER_ID, databaseOf, EtcdState, walOf } from "./etcd-files.ts";

const DATABASE = `${DATA_DIR}/member/snap/db`;
const SEGMENT = "0000000000000000-0000000000000000.wal";
const KEYS = [0, 1, 2, 3];

/** Consecutive seeds crash a member at each of this many disk operations, which is more than a takeover has. */
const OPERATIONS = 125;
const FAULTS_END_MS = 8_000;
const FINISHED_WITHIN_MS = 60_000;
const POLL_MS = 20;

/** One takeover with its invariants. */
export class Takeover {
  readonly #world: World;
  readonly #random: RandomStream;
  readonly #machines: readonly Machine[];
  readonly #etcd: EtcdCluster;
  readonly #isEtcd34: boolean;
  readonly #walDir: string;
  /** The files that etcd has last written on each machine. */
  readonly #written = new Map<Machine, { readonly wal: Buffer; readonly database: Buffer }>();
  #mayReject = false;
  #hasServed = false;

  constructor(world: World, seed: number) {
    const random = world.random("takeover");
    const network = new SimNetwork(world, random.between(1, 20));
    this.#world = world;
    this.#random = random;
    this.#isEtcd34 = random.chance(0.4);
    this.#walDir = random.chance(0.3) ? "/wal" : `${DATA_DIR}/member/wal`;
    const deps = {
      network,
      random: (purpose: string) => world.random(purpose),
      options: () => ({
        replaceEtcd3: true,
        initialFeatureLevel: 3 as const,
        enableV2: true,
        walDir: this.#walDir,
      }),
      onStarted: () => void (this.#hasServed = true),
    };
    this.#machines = Array.from(
      { length: random.pick([1, 2, 3, 3, 3, 4, 5]) },
      (_, at) => new Machine(at, deps),
    );
    this.#etcd = new EtcdCluster(this.#machines, random);
    for (const machine of this.#machines) {
      network.hosts.set(machine.address, machine);
      let isFirstVictim = machine === this.#machines[0];
      machine.beforeStart = () => {
        if (isFirstVictim) this.#crashAt(machine, 1 + (seed % OPERATIONS));
        else if (world.nowMs < FAULTS_END_MS && random.chance(0.5)) this.#injectFault(machine);
        isFirstVictim = false;
      };
    }
  }

  async run(): Promise<void> {
    const [world, random, machines] = [this.#world, this.#random, this.#machines];
    this.#runEtcd(this.#etcd.members, random.pick(["killed", "flushed", "graceful"]));
    for (const machine of machines) machine.startAfter(random.below(1_000));
    while (!machines.every(({ running }) => running?.server.isHealthy() === true)) {
      await world.sleep(POLL_MS);
      if (world.nowMs > FINISHED_WITHIN_MS) world.violate("liveness", "the takeover has not finished");
      if (machines.every(({ hasRejected }) => hasRejected)) this.#followHint();
      for (const machine of machines) this.#checkFence(machine);
    }
    for (const { disk } of machines) disk.heal();
    this.#checkResult();
    // The source serves from its converted store, and the other members from the snapshot of it.
    const { equal, members } = await machines[0]!.running!.server.maintenance.verifyState();
    if (!equal) world.violate("divergence", JSON.stringify(members));
    await this.#restartAll();
    this.#checkResult();
    await machines[0]!.running!.server.do({ ...newRequest("PUT", "/1/after"), val: "1" });
  }

  #injectFault(machine: Machine): void {
    const random = this.#random;
    const nth = random.between(1, OPERATIONS);
    if (random.chance(0.7)) this.#crashAt(machine, nth);
    else machine.disk.crashAt(nth, () => machine.disk.fill(random.below(1_500)));
  }

  #crashAt(machine: Machine, nth: number): void {
    const random = this.#random;
    machine.disk.crashAt(nth, () => {
      const has = (suffix: string): boolean =>
        [...machine.disk.content.files.keys()].some((name) => name.endsWith(suffix));
      const isFenced = !this.#canStartEtcd(machine, machine.disk.content);
      if (has(".committed")) this.#world.count("crashWhileMoving");
      else if (has(".staged")) this.#world.count(isFenced ? "crashWhileFenced" : "crashWhileStaged");
      else this.#world.count(isFenced ? "crashAfterTakeover" : "crashBeforeStaged");
      machine.crash(random.chance(0.6), random.below(1_000));
      this.#checkFence(machine);
      if (random.chance(0.2)) this.#world.after(random.below(600), () => this.#startEtcdByAccident());
    });
  }

  #startEtcdByAccident(): void {
    if (this.#hasServed && this.#machines.every(({ running }) => running !== null)) return;
    const up = this.#stopAll();
    if (up.length > 0 && up.length < this.#machines.length) this.#world.count("etcdRanWhilePartlyFenced");
    this.#runEtcd(up, this.#random.pick(["killed", "graceful"]));
    for (const member of this.#etcd.members) {
      const { content } = member.machine.disk;
      // etcd creates its database before it reads the WAL.
      if (!content.files.has(DATABASE))
        content.overwrite(DATABASE, databaseOf({ ...member, applied: 0 }, false));
    }
  }

  #followHint(): void {
    this.#world.count("takeoverRejected");
    if (!this.#mayReject) this.#world.violate("needless-rejection", "etcd was stopped gracefully");
    const up = this.#stopAll();
    if (up.length < this.#machines.length)
      this.#world.violate("remedy", "etcd cannot start after a rejection");
    this.#runEtcd(up, "graceful");
  }

  /** Returns the members on which etcd can start. */
  #stopAll(): EtcdMember[] {
    for (const machine of this.#machines) {
      machine.crash(this.#random.chance(0.5), this.#random.between(1, 500));
      machine.hasRejected = false;
    }
    return this.#etcd.members.filter(({ machine }) => this.#canStartEtcd(machine, machine.disk.content));
  }

  #runEtcd(up: readonly EtcdMember[], stop: Parameters<EtcdCluster["run"]>[1]): void {
    this.#etcd.run(up, stop);
    this.#mayReject = stop !== "graceful" || (this.#mayReject && up.length < this.#machines.length);
    for (const member of up) {
      const { machine, log, commit, applied } = member;
      const files = { wal: walOf(member), database: databaseOf(member, this.#isEtcd34) };
      this.#world.record(
        `${machine.name} etcd ${stop} ${commit} ${applied}: ${log.map(({ term, kind }) => term + kind).join()}`,
      );
      this.#written.set(machine, files);
      void machine.disk.content.makeDirectory(`${DATA_DIR}/member`);
      machine.disk.content.overwrite(DATABASE, files.database);
      machine.disk.content.overwrite(`${this.#walDir}/${SEGMENT}`, files.wal);
    }
  }

  /** etcd exits if its last segment is one of kv. Without any segment, it starts empty. */
  #canStartEtcd(machine: Machine, disk: SimulatedDisk): boolean {
    const last = [...disk.files.keys()]
      .filter((name) => name.endsWith(".wal") && name.slice(0, -SEGMENT.length - 1) === this.#walDir)
      .toSorted()
      .at(-1);
    return last === undefined || disk.content(last).equals(this.#written.get(machine)!.wal);
  }

  /** Even after a power loss, etcd either cannot start, or has its files while no kvd has served. */
  #checkFence(machine: Machine): void {
    const disk = machine.disk.content.crash({ keptShare: 0, isSizeKept: false, areNamesKept: false });
    if (!this.#canStartEtcd(machine, disk)) {
      if (!disk.files.has(`${DATA_DIR}/member/replace-etcd3`))
        this.#world.violate("switch-lost", `${machine.name} is fenced, but has not recorded --replace-etcd3`);
      return;
    }
    if (this.#hasServed)
      this.#world.violate("split-brain", `etcd can start on ${machine.name}, and kvd has served`);
    const found = {
      wal: disk.files.get(`${this.#walDir}/${SEGMENT}`)?.bytes,
      database: disk.files.get(DATABASE)?.bytes,
    };
    if (!isDeepStrictEqual(found, this.#written.get(machine)))
      this.#world.violate("etcd-files", `etcd would start on ${machine.name} without its files`);
  }

  #checkResult(): void {
    const [world, { members, acknowledged }] = [this.#world, this.#etcd];
    const first = this.#machines[0]!.running!.server;
    // An entry that was not acknowledged may or may not take effect.
    const allowed = members
      .filter(({ log }) => log[acknowledged.length - 1] === acknowledged.at(-1))
      .flatMap(({ log }) =>
        log
          .slice(acknowledged.length - 1)
          .map((_, at) => new EtcdState(log.slice(0, acknowledged.length + at))),
      );
    const state = allowed.find((one) => hasState(first, one));
    if (state === undefined) return world.violate("lost-write", "the keys and leases are not those of etcd");
    const learners = members.flatMap(({ id, isLearner }) => (isLearner ? [id] : []));
    for (const { id, machine } of members) {
      const { server } = machine.running!;
      if (!hasState(server, state)) world.violate("divergence", `${machine.name} has other data`);
      const identity = [
        server.id,
        server.clusterId,
        server.learners(),
        server.members().length,
        server.featureLevel,
      ];
      if (!isDeepStrictEqual(identity, [id, CLUSTER_ID, learners, members.length, 3]))
        world.violate("identity", `${machine.name} is ${JSON.stringify(identity)}`);
      const aside = [...machine.disk.content.files].filter(([name]) => name.includes("replaced-etcd3-"));
      if (
        !Object.values(this.#written.get(machine)!).every((file) =>
          aside.some(([, { bytes }]) => bytes.equals(file)),
        )
      )
        world.violate("etcd-files", `${machine.name} has not kept etcd's files`);
    }
  }

  /** Cuts the power, so that the result is also checked as it is on disk. */
  async #restartAll(): Promise<void> {
    const world = this.#world;
    const etcdTerm = Math.max(...this.#etcd.members.map(({ term }) => term));
    for (const machine of this.#machines) {
      if (machine.running!.server.raftTerm <= etcdTerm)
        world.violate("identity", "the term is not above etcd's");
      machine.beforeStart = () => {};
      machine.crash(true, 10);
    }
    const endMs = world.nowMs + FINISHED_WITHIN_MS;
    while (!this.#machines.every(({ running }) => running?.server.isHealthy() === true)) {
      if (world.nowMs > endMs) world.violate("liveness", "the converted cluster has not restarted");
      await world.sleep(POLL_MS);
    }
  }
}

function hasState(server: EtcdServer, { keys, v2, leases, revision }: EtcdState): boolean {
  const hasKey = (key: string): boolean => {
    const kv = server.v3.keys.get(key);
    return isDeepStrictEqual(kv && { ...kv }, keys.has(key) ? { key, lease: null, ...keys.get(key) } : null);
  };
  return (
    server.etcdIndex >= revision &&
    KEYS.every((at) => hasKey(`/v3/${at}`) && server.peek(`/1/v2/${at}`) === (v2.get(`/v2/${at}`) ?? null)) &&
    isDeepStrictEqual(
      server.leases.local
        .all()
        .map(({ id }) => id)
        .toSorted(),
      leases,
    )
  );
}
