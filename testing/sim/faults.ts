// Injects the faults of a plan into a cluster, and heals them.

import { hasStarted } from "../../packages/server/src/guards/decide-start.ts";
import { awaitStep } from "./agreement-steps.ts";
import type { SimCluster } from "./cluster.ts";
import type { Machine } from "./machine.ts";
import type { AgreementFault, Exit, Fault } from "./plan.ts";
import type { Recoveries } from "./recoveries.ts";
import type { RandomStream } from "./shared.ts";

const DISK_LOST = {
  new: "diskLostWithNew",
  existing: "diskLostWithExisting",
  auto: "diskLostWithAuto",
} as const;

/** Applies faults. Each fault ends by itself, except the loss of a machine and changes of a clock. */
export class Faults {
  /** The machine that `loseMachine` has powered off. There is at most one, so that a quorum remains. */
  lost: Machine | null = null;
  readonly #recoveries: Recoveries;
  readonly #random: RandomStream;
  #isHealed = false;

  constructor(recoveries: Recoveries) {
    this.#recoveries = recoveries;
    this.#random = recoveries.cluster.random("faults");
  }

  get #cluster(): SimCluster {
    return this.#recoveries.cluster;
  }

  /** `isAimed` means that all members have restored data, although none is ready. */
  inject(fault: Fault, isAimed = false): void {
    const cluster = this.#cluster;
    const { world, network, machines } = cluster;
    const machine = cluster.machine("target" in fault ? fault.target : "from" in fault ? fault.from : 0);
    const others = machines.filter((other) => other !== machine);
    world.count(fault.kind);
    world.record(`${JSON.stringify(fault)} on ${machine.name}`);
    switch (fault.kind) {
      case "restart":
        return this.#restart(machine, fault.exit, fault.downMs);
      case "restartAll":
        for (const one of machines) this.#restart(one, fault.exit, fault.downMs + this.#random.below(500));
        return;
      case "crashInDiskOperation":
        return this.#crashAt(machine, fault.nth);
      case "loseMachine":
        if (this.lost !== null || !(isAimed || machine.running?.server.readiness.isReady === true)) return;
        this.lost = machine;
        return machine.crash(true, Number.POSITIVE_INFINITY);
      case "pause":
        return machine.listener?.process.pause(fault.durationMs);
      case "hungDisk":
        return machine.disk.hang(fault.durationMs);
      case "fullDisk":
        return machine.disk.fill(fault.durationMs);
      case "slowDisk":
        return machine.disk.slowDown(fault.durationMs, fault.fsyncMs);
      case "corruptSnapshot":
        return machine.disk.corruptSnapshots();
      case "slowLinks":
        return network.slowDown(machine, fault.durationMs, fault.delayMs);
      case "isolate":
        return this.#separate([machine], others, fault.durationMs);
      case "firewall":
        for (const from of others) network.block({ kind: "dials", from, to: machine }, fault.durationMs);
        return;
      case "partition": {
        const side = machines.filter((_, i) => (fault.side >> i) % 2 === 1);
        return this.#separate(
          side,
          machines.filter((one) => !side.includes(one)),
          fault.durationMs,
        );
      }
      case "cutLink":
        return this.#separate([machine], [cluster.machine(fault.to)], fault.durationMs);
      case "cutOneWay":
        return network.block(
          { kind: "packets", from: machine, to: cluster.machine(fault.to) },
          fault.durationMs,
        );
      case "resetConnections":
        return network.reset(machine, cluster.machine(fault.to));
      case "clockJump":
        return cluster.setClock(machine, fault.offsetMs);
      case "clockResetAtBoot":
        machine.beforeStart = () => cluster.setClock(machine, -world.nowMs);
        return machine.crash(true, this.#random.between(10, 1_000));
      case "addMember":
        return cluster.operator.add((added) => {
          if (fault.crashAt > 0 && !this.#isHealed) this.#crashAt(added, fault.crashAt);
        });
      case "raiseLevel":
        return cluster.operator.raiseFeatureLevel(machine);
      case "removeMember":
        return cluster.operator.remove(fault.target);
      case "updateMember":
        return cluster.operator.update(fault.target);
      case "loseDisk":
        return this.#loseDisk(machine, fault);
      case "recreate":
        return this.#recoveries.recreate(machine, fault);
      case "startUnadded":
        return cluster.operator.startUnadded(fault.durationMs);
      case "backup":
        return this.#recoveries.backUp(machine);
      case "restore":
        return this.#recoveries.restore(machine, fault);
      case "duringAgreement":
        return void this.#duringAgreement(fault);
      case "forceNewCluster":
        return this.#recoveries.force(machine, fault.crashAt);
    }
  }

  /** Heals the network and the disks, and starts every member except the lost one. */
  heal(): void {
    this.#isHealed = true;
    this.#cluster.world.record("faults end");
    this.#cluster.network.heal();
    for (const machine of this.#cluster.machines) {
      machine.disk.heal();
      if (machine !== this.lost && !machine.isRetired) machine.startAfter(0);
    }
  }

  async #duringAgreement({ step, victims, fault }: AgreementFault): Promise<void> {
    const cluster = this.#cluster;
    const it = await awaitStep(cluster, step);
    if (it === null) return;
    cluster.world.count("agreementDisturbed");
    const { members } = cluster;
    const others = members.filter((one) => one !== it);
    const other = others[this.#random.below(others.length)]!;
    for (const victim of { it: [it], other: [other], others, all: members }[victims])
      this.inject({ ...fault, target: members.indexOf(victim) }, true);
  }

  #restart(machine: Machine, exit: Exit, downMs: number): void {
    if (exit === "stop") machine.stop(downMs);
    else machine.crash(exit === "power", downMs);
  }

  /** Erases a disk, unless the members with data would no longer be a majority. */
  #loseDisk(machine: Machine, { downMs, replaceAfterMs, crashAt }: Fault & { kind: "loseDisk" }): void {
    const { world, shape, members, founders, operator, isAuto } = this.#cluster;
    if (operator.isResizing || !(isAuto || machine.hasData)) return;
    // Without `auto`, a peer that never saw the member run cannot tell its return from its first start.
    if (!isAuto && members.some((peer) => !peer.isStray && !hasSeenRun(peer, machine))) return;
    // A machine that joins with `auto` does not count towards the quorum before it has caught up.
    const voters = members.filter(
      (one) => !isAuto || one === machine || one.id !== null || founders.includes(one),
    );
    if (voters.filter((one) => one.hasData && one !== machine).length <= voters.length / 2) return;
    world.count(DISK_LOST[shape.state]);
    world.record(`${machine.name} loses its disk`);
    machine.loseDisk(downMs);
    if (crashAt > 0) this.#crashAt(machine, crashAt);
    if (!isAuto) operator.replace(machine, replaceAfterMs);
  }

  #crashAt(machine: Machine, nth: number): void {
    machine.disk.crashAt(nth, () => machine.crash(this.#random.chance(0.7), this.#random.between(10, 1_000)));
  }

  #separate(side: readonly Machine[], others: readonly Machine[], durationMs: number): void {
    for (const from of side) {
      for (const to of others) {
        this.#cluster.network.block({ kind: "packets", from, to }, durationMs);
        this.#cluster.network.block({ kind: "packets", from: to, to: from }, durationMs);
      }
    }
  }
}

function hasSeenRun({ hasData, lastReady }: Machine, { id }: Machine): boolean {
  return (
    hasData && lastReady?.server.members().some((member) => member.id === id && hasStarted(member)) === true
  );
}
