// Transactions. It checks that concurrent transfers keep the sum of the balances in every read and after every event
// group, and that a transaction is applied whole and at most once.

import type { NodeExtern, StoreEvent, TxnCheck, TxnResult, TxnWrite } from "@kv/store";
import type { Outcome } from "./clients.ts";
import type { WorkloadContext } from "./context.ts";
import type { Attempt } from "./keys.ts";

const ACCOUNTS = ["/1/a/0", "/1/a/1", "/1/a/2"];

/** Returns a `set` write. */
export function writeOf(path: string, value: string, lease: string | null = null): TxnWrite {
  return { op: "set", path, value, ttl: 0, lease, owner: null, recursive: false };
}

/** Accounts under /a. A value is a balance and a unique number, and a missing account has a balance of 0. */
export class Transfers {
  readonly #context: WorkloadContext;
  /** The values of each transaction that was sent. */
  readonly #sent: (readonly string[])[] = [];

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  /** Reads all accounts, then moves an amount between two of them unless either has changed. */
  async transfer(attempt: Attempt): Promise<Outcome<unknown>> {
    const { world, clients, log } = this.#context;
    const { machine, variant, timeoutMs } = attempt;
    const indexBefore = log.acknowledgedIndex;
    const read = await clients.call(machine, { timeoutMs }, async (server, context) => {
      await server.readBarrier(context);
      return server.txn.read({ checks: [], reads: ACCOUNTS });
    });
    if (read.kind !== "ok") return read;
    if (read.value.index < indexBefore)
      world.violate("linearizability", `${machine.name} read index ${read.value.index} after ${indexBefore}`);
    const { reads } = read.value;
    this.checkSum(
      reads.map((node) => node?.value),
      `a read on ${machine.name}`,
    );
    const sides = [1 + variant, -1 - variant].map((amount, side) => {
      const account = (variant + side) % ACCOUNTS.length;
      const [path, node] = [ACCOUNTS[account]!, reads[account] ?? null];
      const write = writeOf(path, `${balanceOf(node?.value) + amount} ${log.nextValue()}`);
      return { check: unchanged(path, node), write };
    });
    const outcome = await this.commit(
      attempt,
      sides.map(({ write }) => write),
      sides.map(({ check }) => check),
    );
    if (outcome.kind === "ok")
      world.count(outcome.value.failure === null ? "transferred" : "transferConflict");
    return outcome;
  }

  /** Writes two keys without a check. Unlike a transfer, this would succeed again if it were applied twice. */
  overwrite(attempt: Attempt): Promise<Outcome<unknown>> {
    const { log } = this.#context;
    return this.commit(
      attempt,
      ["/1/b/0", "/1/b/1"].map((path) => writeOf(path, `${log.nextValue()}`)),
    );
  }

  /** Sends a transaction whose values are unique, and records what its client learns. */
  async commit(
    { machine, timeoutMs }: Attempt,
    writes: readonly TxnWrite[],
    checks: readonly TxnCheck[] = [],
  ): Promise<Outcome<TxnResult>> {
    const { world, clients, log } = this.#context;
    const values = writes.filter(({ op }) => op !== "delete").map(({ value }) => value);
    this.#sent.push(values);
    const outcome = await clients.call(machine, { timeoutMs, isWrite: true }, (server, context) =>
      server.txn.commit({ checks, reads: [], writes }, context),
    );
    if (world.isTracing) world.trace(`${machine.name} TXN ${values.join(", ")}: ${outcome.kind}`);
    if (outcome.kind === "ok" && outcome.value.failure === null) {
      log.acknowledgedIndex = Math.max(log.acknowledgedIndex, outcome.value.index);
      for (const value of values) log.require(value);
    } else if (outcome.kind !== "unknown") for (const value of values) log.forbid(value);
    return outcome;
  }

  check(): void {
    const { world, log } = this.#context;
    if (!log.isComplete) return;
    for (const values of this.#sent)
      if (new Set(values.map((value) => log.has(value))).size > 1)
        world.violate("atomicity", `only some of the values ${values.join(", ")} were written`);
    const values = new Map<string, StoreEvent["node"]["value"]>(log.filesAt("/1/a/", 0));
    for (const { node, groupThrough } of log.between("/1/a/", 1, log.lastIndex)) {
      values.set(node.key, node.value);
      if (node.modifiedIndex === groupThrough) this.checkSum([...values.values()], `index ${groupThrough}`);
    }
  }

  checkSum(values: readonly (string | null | undefined)[], source: string): void {
    const sum = values.reduce((total, value) => total + balanceOf(value), 0);
    if (sum !== 0) this.#context.world.violate("atomicity", `the balances of ${source} add up to ${sum}`);
  }
}

export function balanceOf(value: string | null | undefined): number {
  return Number.parseInt(value ?? "0", 10);
}

function unchanged(path: string, node: NodeExtern | null): TxnCheck {
  return {
    path,
    exists: node !== null,
    value: null,
    modifiedIndex: node?.modifiedIndex ?? null,
    createdIndex: null,
  };
}
