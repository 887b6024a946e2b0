// Makes a gateway lose a race on purpose. Its link to etcd stalls while a rival gateway writes, so it plans each
// transaction on a stale mirror, and only its compares can notice the rival. A member's store is the oracle.

import type { Gateway } from "@kv/gateway";
import { Store, type NodeView, type Transaction, type TxnResult, type TxnWrite } from "@kv/store";
import { etcdMetric, startEtcd } from "../../../testing/harness/gateway.ts";
import type { Member } from "../../../testing/harness/member.ts";
import { Relay } from "../../../testing/harness/relay.ts";
import { startInProcessGateway } from "./in-process-gateway.ts";

/** A transaction on store paths. */
export type Txn = Omit<Transaction, "time">;

/** A node's indexes before and after the rival's writes. They differ between a gateway and a member. */
export type Observed = Record<"before" | "after", { modifiedIndex: number; createdIndex: number }>;

/** A transaction that starts after a rival's writes have committed. */
export interface Race {
  readonly name: string;
  /** A directory that no other race uses. */
  readonly directory: string;
  /** The node whose indexes `txn` receives. */
  readonly key: string;
  /** One transaction each, which both gateways see. */
  readonly setup: readonly TxnWrite[];
  /** One transaction each, which the stalled gateway misses. */
  readonly rival: readonly TxnWrite[];
  readonly txn: (observed: Observed) => Txn;
}

/** Where races run: on two gateways, or on one store. */
interface Side {
  readonly store: Pick<Store, "peekNode">;
  write(txn: Txn): Promise<TxnResult> | TxnResult;
  /** Calls `interfere`, whose writes the following transactions must take into account. */
  race(interfere: () => Promise<void>, txns: () => readonly Txn[]): Promise<readonly TxnResult[]>;
}

/** Two gateways on one etcd. */
export class ContendingGateways implements Side {
  /** The number of etcd transactions that the stalled gateway needed for the last races. */
  attempts = 0;
  readonly #etcd: Member;
  readonly #relay: Relay;
  readonly #stalled: Gateway;
  readonly #rival: Gateway;

  private constructor(etcd: Member, relay: Relay, stalled: Gateway, rival: Gateway) {
    this.#etcd = etcd;
    this.#relay = relay;
    this.#stalled = stalled;
    this.#rival = rival;
  }

  /** Starts etcd and the gateways, which `stack` stops. */
  static async start(stack: AsyncDisposableStack): Promise<ContendingGateways> {
    const etcd = stack.use((await startEtcd())[0]!);
    const relay = stack.use(await Relay.to(etcd.clientUrl));
    const connect = async (url: string): Promise<Gateway> =>
      stack.adopt(await startInProcessGateway([url]), ({ stop }) => stop()).gateway;
    return new ContendingGateways(etcd, relay, await connect(relay.url), await connect(etcd.clientUrl));
  }

  get store(): Side["store"] {
    return this.#rival.localState.store;
  }

  write(txn: Txn): Promise<TxnResult> {
    return this.#rival.txn.commit(txn);
  }

  async race(interfere: () => Promise<void>, txns: () => readonly Txn[]): Promise<readonly TxnResult[]> {
    const count = (): Promise<number> => etcdMetric(this.#etcd, /^grpc_server_started_total.*"Txn"/);
    await this.#stalled.readBarrier();
    this.#relay.silence();
    await interfere();
    const before = await count();
    // Planning needs no I/O, so it finishes before the relay delivers the rival's events.
    const results = txns().map((txn) => this.#commit(txn));
    this.#relay.heal();
    await Promise.all(results);
    this.attempts = (await count()) - before;
    await this.#rival.readBarrier();
    return Promise.all(results);
  }

  async #commit(txn: Txn): Promise<TxnResult> {
    if (txn.writes.length > 0) return this.#stalled.txn.commit(txn);
    await this.#stalled.readBarrier();
    return this.#stalled.txn.read(txn);
  }
}

/** Returns a store that executes everything in order, as a member does. */
export function serialStore(): Side {
  const store = new Store({ namespaces: ["/1"], now: () => 0n });
  const write = (txn: Txn): TxnResult => store.transact({ ...txn, time: 0n });
  return { store, write, race: (interfere, txns) => interfere().then(() => txns().map(write)) };
}

/** Runs races concurrently. Returns each one's result and final keys by its name, without indexes. */
export async function outcomesOf(side: Side, races: readonly Race[]): Promise<Record<string, unknown>> {
  const writeAll = async (part: "setup" | "rival"): Promise<void> => {
    const writeEach = async (race: Race): Promise<void> => {
      for (const write of race[part]) await side.write({ checks: [], reads: [], writes: [write] });
    };
    await Promise.all(races.map(writeEach));
  };
  const observe = ({ key }: Race): Observed["before"] => {
    const { modifiedIndex = 1, createdIndex = 1 } = side.store.peekNode(key) ?? {};
    return { modifiedIndex, createdIndex };
  };
  await writeAll("setup");
  const before = races.map(observe);
  const observed: Observed[] = [];
  const results = await side.race(
    () => writeAll("rival"),
    () => {
      observed.push(...races.map((race, at) => ({ before: before[at]!, after: observe(race) })));
      return races.map((race, at) => race.txn(observed[at]!));
    },
  );
  const outcomes = races.map(({ name, directory }, at) => {
    const { failure, reads, writes } = results[at]!;
    const outcome = {
      failure: failure && [failure.part, failure.position, Reflect.get(Object(failure.reason), "errorCode")],
      reads: reads.map(
        (read) => read && [read.dir, read.value, read.modifiedIndex === observed[at]!.after.modifiedIndex],
      ),
      hasEffect: writes.map(({ modifiedIndex }) => modifiedIndex !== null),
      keys: treeOf(side.store.peekNode(directory)!),
    };
    return [name, outcome];
  });
  return Object.fromEntries(outcomes);
}

/** Returns a file's value or a directory's sorted children. In-order names lose their number, but keep their position. */
function treeOf({ value, children }: NodeView): unknown {
  if (children === null) return value;
  return [...children.entries()]
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, child]) => [name.replace(/\d{20}/, "N"), treeOf(child)]);
}
