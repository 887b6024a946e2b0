// A client that outlives disasters and uses the index of each write as a fencing token. It checks that no
// acknowledged token is lost, and that a recovery at feature level 3 reuses no index.

import type { SimCluster } from "../cluster.ts";
import type { Incarnation, Machine } from "../machine.ts";
import type { Source } from "../recoveries.ts";
import { Clients } from "./clients.ts";
import { eventOf, filesOf, read, requestOf } from "./context.ts";

const DIRECTORY = "/1/f/";
const INTERVAL_MS = 400;
const TIMEOUT_MS = 3_000;

/** Returns the keys of the tokens in the store of a member that has been ready. */
export function tokensOf(member: Incarnation): string[] {
  return filesOf(read(member, "/1"))
    .map(({ key }) => key)
    .filter((key) => key.startsWith(DIRECTORY));
}

/** Keys under /f, each written once, until the plan ends. */
export class Tokens {
  #cluster: SimCluster;
  readonly #incarnations: Incarnation[] = [];
  /** The tokens that the current cluster has acknowledged or was recovered with. */
  #required: string[] = [];
  /** The highest index of any destroyed cluster, or 0 if the current one may reuse indexes. */
  #usedThrough = 0;
  #count = 0;

  constructor(cluster: SimCluster) {
    const { world, shape } = cluster;
    this.#cluster = cluster;
    this.moveTo(cluster, { level: 0, tokens: [] });
    for (let i = 1; i * INTERVAL_MS < shape.planEndMs; i++)
      world.at(i * INTERVAL_MS, () => void this.#write(this.#cluster.machine(i)));
  }

  /** Continues on a recovered cluster. */
  moveTo(cluster: SimCluster, { level, tokens }: Source): void {
    this.#cluster = cluster;
    this.#required = [...tokens];
    this.#usedThrough =
      level === 0 ? 0 : Math.max(...this.#incarnations.map(({ server }) => server.etcdIndex));
    cluster.onStarted((member) => {
      this.#incarnations.push(member);
      // This write competes with whatever a recovered member does first.
      void this.#write(member.machine);
    });
  }

  /** Checks a member that has caught up. */
  check(member: Incarnation): void {
    const lost = this.#required.find((key) => member.server.peek(key) === null);
    if (lost !== undefined) this.#cluster.world.violate("lost-write", `${member.machine.name} lacks ${lost}`);
  }

  /** Checks an index that the current cluster shows to its clients. */
  checkIndex({ name }: Machine, index: number): void {
    if (index <= this.#usedThrough)
      this.#cluster.world.violate("index-reused", `${name} is at index ${index} after ${this.#usedThrough}`);
  }

  async #write(machine: Machine): Promise<void> {
    const key = DIRECTORY + ++this.#count;
    const outcome = await new Clients(this.#cluster).call(
      machine,
      { timeoutMs: TIMEOUT_MS },
      async (server, context) => eventOf(await server.do(requestOf("PUT", key, { val: key }), context)),
    );
    if (outcome.kind !== "ok") return;
    this.#required.push(key);
    this.checkIndex(machine, outcome.value.node.modifiedIndex);
    if (this.#usedThrough > 0) this.#cluster.world.count("tokenAfterRecovery");
  }
}
