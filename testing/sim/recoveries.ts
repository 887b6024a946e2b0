// Backups, disasters and the manual's procedures for recovering from them. A disaster destroys the cluster, and
// the operator builds the next generation from a backup or from one surviving disk.

import { Readable } from "node:stream";
import { restoreWith } from "../../packages/server/src/datadir/restore.ts";
import { listOf, SimCluster } from "./cluster.ts";
import { SimProcess } from "./environment/process.ts";
import type { World } from "./environment/world.ts";
import { DATA_DIR, type Incarnation, type Machine } from "./machine.ts";
import type { Fault, Shape } from "./plan.ts";
import type { RandomStream } from "./shared.ts";
import { tokensOf } from "./workloads/tokens.ts";

/** The time from a disaster to the start of the recovery. */
export const RECOVERY_DELAY_MS = 400;

/** What a backup or a surviving disk is known to contain. */
export interface Source {
  readonly level: number;
  readonly tokens: readonly string[];
}

interface Backup extends Source {
  readonly chunks: readonly Uint8Array[];
}

/** Holds the current cluster, and replaces it after each disaster. */
export class Recoveries {
  cluster: SimCluster;
  /** The latest generation that was recovered from level 0 data, and may therefore reuse indexes. */
  indexEpoch = 0;
  /** Called with each recovered cluster before any of its members starts. */
  onRecovery: (cluster: SimCluster, source: Source) => void = () => {};
  readonly #world: World;
  readonly #random: RandomStream;
  readonly #backups: Backup[] = [];
  /** The numbers of the backups that have been restored. */
  readonly #restored: number[] = [];

  constructor(world: World, shape: Shape) {
    this.#world = world;
    this.#random = world.random("recoveries");
    this.cluster = new SimCluster(world, shape, null);
    this.cluster.operator.start(this.cluster.founders);
  }

  backUp({ running }: Machine): void {
    const download = async (member: Incarnation): Promise<void> => {
      const source = sourceOf(member);
      const chunks: Uint8Array[] = [];
      for await (const chunk of member.server.maintenance.openBackup({ record: true }))
        chunks.push(new Uint8Array(chunk));
      this.#backups.push({ ...source, chunks });
    };
    if (running?.server.readiness.isReady !== true || running.isStopping) return;
    if (running.process.pausedUntilMs <= this.#world.nowMs) void download(running);
  }

  restore(target: Machine, { backup: wanted, isOnAll, crashAt }: Fault & { kind: "restore" }): void {
    const number = wanted % this.#backups.length;
    const backup = this.#backups[number];
    if (backup === undefined) return;
    this.#world.count(isOnAll ? "restoredAll" : "restoredOne");
    if (this.#restored.includes(number)) this.#world.count("restoredTwice");
    if (this.#restored.some((other) => other > number)) this.#world.count("restoredOlder");
    this.#restored.push(number);
    const position = Math.max(0, this.cluster.founders.indexOf(target));
    const cluster = this.#nextGeneration(backup);
    const restored = isOnAll ? cluster.founders : [cluster.founders[position]!];
    for (const machine of restored)
      void this.#restoreOn(machine, backup, listOf(restored), crashAt).then(() =>
        this.#start(cluster, machine),
      );
    this.#startEmpty(cluster, restored);
  }

  /** Does nothing unless the survivor is a founder: with `auto`, empty founders that miss it would bootstrap. */
  force(survivor: Machine, crashAt: number): void {
    const { founders, machines } = this.cluster;
    const { lastReady, hasData, wasForced } = survivor;
    if (lastReady === null || !hasData || wasForced || !founders.includes(survivor)) return;
    const isLagging = machines.some(
      (one) => (one.lastReady?.server.etcdIndex ?? 0) > lastReady.server.etcdIndex,
    );
    this.#world.count(isLagging ? "forcedLagging" : "forced");
    const cluster = this.#nextGeneration(sourceOf(lastReady));
    const machine = cluster.founders[founders.indexOf(survivor)]!;
    machine.disk.moveFrom(survivor.disk);
    machine.isForced = true;
    if (crashAt > 0) machine.disk.crashAt(crashAt, () => machine.crash(true, RECOVERY_DELAY_MS));
    this.#world.after(RECOVERY_DELAY_MS, () => this.#start(cluster, machine));
    this.#startEmpty(cluster, [machine]);
  }

  /** Implements the fault `recreate`. The previous cluster's checks notice if its member applies another's entry. */
  recreate(stale: Machine, { isSuspended, returnAfterMs, durationMs }: Fault & { kind: "recreate" }): void {
    const position = this.cluster.founders.indexOf(stale);
    if (position < 0 || !stale.hasData) return;
    stale.isStale = true;
    stale.listener?.process.pause(returnAfterMs + 1);
    const cluster = this.#nextGeneration({ level: 0, tokens: [] }, isSuspended ? stale : undefined);
    const current = cluster.founders[position]!;
    const swap = (from: Machine, to: Machine): void => {
      [from.isDisabled, to.isDisabled] = [true, false];
      from.crash(true, Number.POSITIVE_INFINITY);
      cluster.network.hosts.set(to.address, to);
      to.startAfter(0);
    };
    for (const machine of cluster.founders) this.#start(cluster, machine);
    this.#world.after(returnAfterMs, () => {
      // A member without data cannot tell which of two clusters is its own.
      if (!cluster.founders.every(({ hasData }) => hasData))
        return stale.crash(true, Number.POSITIVE_INFINITY);
      this.#world.count("staleDiskReturned");
      swap(current, stale);
      this.#world.after(durationMs, () => swap(stale, current));
    });
  }

  #nextGeneration(source: Source, spared?: Machine): SimCluster {
    this.cluster.destroy(spared);
    this.cluster = new SimCluster(this.#world, this.cluster.shape, this.cluster);
    for (const machine of this.cluster.founders) machine.isDisabled = true;
    if (source.level === 0) this.indexEpoch = this.cluster.generation;
    this.onRecovery(this.cluster, source);
    return this.cluster;
  }

  /** Runs `kvctl restore`. After a crash or a full disk, the operator empties the directory and repeats it. */
  async #restoreOn(machine: Machine, backup: Backup, initialCluster: string, crashAt: number): Promise<void> {
    const { disk, name } = machine;
    await this.#world.sleep(RECOVERY_DELAY_MS);
    const process = new SimProcess(this.#world, machine);
    const deps = {
      fileSystem: disk.mount(process),
      clock: process,
      random: (n: number) => this.#random.below(n),
    };
    const isComplete = await new Promise<boolean>((resolve, reject) => {
      // A crash that comes too late for the restore hits the member's first start.
      if (crashAt > 0)
        disk.crashAt(crashAt, () => {
          process.exit();
          machine.crash(true, RECOVERY_DELAY_MS);
          resolve(false);
        });
      restoreWith(Readable.from(backup.chunks), { dataDir: DATA_DIR, name, initialCluster }, deps).then(
        () => resolve(true),
        (error: unknown) => (disk.hasFailed ? resolve(false) : reject(error)),
      );
    });
    if (isComplete) return disk.losePower(); // a finished restore must be durable
    this.#world.count("restoreInterrupted");
    disk.erase();
    return this.#restoreOn(machine, backup, initialCluster, 0);
  }

  /** Brings the other founders back without data. */
  #startEmpty(cluster: SimCluster, recovered: readonly Machine[]): void {
    for (const machine of cluster.founders.filter((one) => !recovered.includes(one))) {
      if (cluster.isAuto) this.#start(cluster, machine);
      else cluster.operator.replace(machine, 0);
    }
  }

  #start(cluster: SimCluster, machine: Machine): void {
    if (cluster !== this.cluster) return;
    machine.isDisabled = false;
    cluster.operator.start([machine]);
  }
}

function sourceOf(member: Incarnation): Source {
  return { level: member.server.featureLevel, tokens: tokensOf(member) };
}
