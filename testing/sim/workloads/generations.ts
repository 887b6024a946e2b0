// Gives each generation of the cluster its own workload, because a recovery may lose writes. It also checks that
// at most one cluster serves, and that no member returns under an ID whose data it has lost.

import { StartReadiness } from "../../../packages/server/src/member/readiness.ts";
import type { Incarnation } from "../machine.ts";
import type { Recoveries } from "../recoveries.ts";
import { filesOf, keysOf, read } from "./context.ts";
import { Tokens } from "./tokens.ts";
import { Workload } from "./workload.ts";

const SAMPLE_INTERVAL_MS = 50;
/** More values than a workload writes. */
const VALUES_PER_GENERATION = 1_000_000;
/** An empty member must notice another cluster after it could reach a member of it for this long. */
const NOTICED_WITHIN_MS = 3_000;

/** The clients of all generations. */
export class Generations {
  /** Null from a disaster until a recovered member is ready. */
  workload: Workload | null;
  readonly #recoveries: Recoveries;
  readonly #tokens: Tokens | null;
  readonly #previous: Workload[] = [];
  /** How long each member with another cluster ID has been able to reach the cluster without a break. */
  readonly #contactMs = new Map<Incarnation, number>();

  constructor(recoveries: Recoveries, hasTokens: boolean) {
    this.#recoveries = recoveries;
    this.workload = new Workload(recoveries.cluster, { index: 0, files: new Map(), keys: [], valueCount: 0 });
    this.#tokens = hasTokens ? new Tokens(recoveries.cluster) : null;
    recoveries.onRecovery = (cluster, source) => {
      if (this.workload !== null) this.#previous.push(this.workload);
      this.workload = null;
      this.#tokens?.moveTo(cluster, source);
    };
    this.#sample();
  }

  /** Checks the destroyed clusters' histories and the tokens. All members must have converged. */
  check(): void {
    for (const workload of this.#previous) workload.checkResponses();
    for (const { running } of this.#recoveries.cluster.members)
      if (running !== null) this.#tokens?.check(running);
  }

  #sample(): void {
    const { world, running } = this.#recoveries.cluster;
    world.after(SAMPLE_INTERVAL_MS, () => this.#sample());
    for (const member of running) {
      this.#checkClusterId(member);
      if (member.server.readiness.isReady) this.#observeReady(member);
    }
  }

  #observeReady(member: Incarnation): void {
    const { cluster } = this.#recoveries;
    const { world, isAuto } = cluster;
    const { machine, server } = member;
    const { id, clusterId, raftIndex, etcdIndex } = server;
    cluster.firstReady ??= { clusterId, raftIndex };
    machine.lastReady = member;
    if (machine.lostIds.has(id))
      world.violate("id-reused", `${machine.name} is ready as ${id} without its data`);
    this.#tokens?.checkIndex(machine, etcdIndex);
    this.workload ??= new Workload(cluster, {
      index: etcdIndex,
      files: new Map(filesOf(read(member, "/1")).map(({ key, value }) => [key, value ?? ""])),
      keys: keysOf(member),
      valueCount: cluster.generation * VALUES_PER_GENERATION,
    });
    if (machine.hasData || server.learners().includes(id)) return;
    machine.hasData = true;
    if (machine.lostIds.size > 0) world.count(isAuto ? "replacedUnattended" : "replacedByOperator");
    else if (isAuto && !cluster.founders.includes(machine)) world.count("grownUnattended");
  }

  /** With the state `new`, an empty member that reaches no peer cannot know of the cluster, and serves reads. */
  #checkClusterId(member: Incarnation): void {
    const { world, firstReady, isAuto } = this.#recoveries.cluster;
    const { clusterId, readiness } = member.server;
    if (firstReady === null || clusterId === firstReady.clusterId) return;
    const contactMs = this.#reachesCluster(member)
      ? (this.#contactMs.get(member) ?? 0) + SAMPLE_INTERVAL_MS
      : 0;
    this.#contactMs.set(member, contactMs);
    const mayRead = readiness instanceof StartReadiness && readiness.mayRead;
    if (readiness.isReady || (mayRead && (isAuto || contactMs > NOTICED_WITHIN_MS)))
      world.violate(
        "split-brain",
        `${member.machine.name} serves ${clusterId} alongside ${firstReady.clusterId}`,
      );
  }

  #reachesCluster({ machine: from, process }: Incarnation): boolean {
    const { world, network, founders } = this.#recoveries.cluster;
    return founders.some(
      (to) =>
        !to.isRemoved &&
        to.running?.server.readiness.isReady === true &&
        Math.max(process.pausedUntilMs, to.running.process.pausedUntilMs) < world.nowMs &&
        network.isOpen(from, to, from) &&
        network.isOpen(to, from, from),
    );
  }
}
