// The operations of a v3 plan. They use the registers, accounts and leases of the other workloads, and a small tree
// under /m in which keys keep moving to `~value` and back. It checks that every member ends with the model's keys.

import type { RegisterOperation } from "@kv/raft/sim";
import { Store } from "@kv/store";
import { CompareTarget, type FlatTxn, type KeyValue, type RequestOp } from "@kv/store/internal";
import { EPOCH_MS } from "../../environment/world.ts";
import type { Incarnation } from "../../machine.ts";
import { del, put, range, txn, type RandomStream } from "../../shared.ts";
import type { Outcome } from "../clients.ts";
import { keysOf, requestOf, type WorkloadContext } from "../context.ts";
import { isMove } from "../event-log.ts";
import { REGISTER_COUNT, type Attempt, type Keys } from "../keys.ts";
import type { Leases } from "../leases.ts";
import { balanceOf, writeOf, type Transfers } from "../transfers.ts";
import { describe, includes, KeyModel, RANGES, select } from "./key-model.ts";
import { Transactions, unchanged } from "./transactions.ts";
import { V3Watches } from "./watches.ts";

const TREE_KEYS = [
  "/m/a",
  "/m/a",
  "/m/a/b",
  "/m/a/b/c",
  "/m/a-b",
  "/m/a/",
  "/m/a/~value",
  "/m/_x",
  "m",
  "m/a",
] as const;
const TREE_PATHS = ["/1/m/a", "/1/m/a", "/1/m/a/~value", "/1/m/a/b", "/1/m/a-b", "/1/~relative/m"] as const;
const TREE_WRITES = ["set", "set", "set", "ttl", "ttl", "refresh", "refresh", "delete", "replace"] as const;
/** The transactions of one `v3Tree` operation follow each other without a pause, so that some overlap a snapshot. */
const TREE_TXNS = 3;

interface Shared {
  readonly keys: Keys;
  readonly transfers: Transfers;
  readonly leases: Leases;
}

/** Stands for 128 bytes that are not UTF-8, which is the shortest value that the store keeps as bytes. */
const BINARY_SUFFIX = "\udcff".repeat(128);

/** The clients that a cluster has only if its plan has v3 requests. */
export class MixedClients {
  readonly #context: WorkloadContext;
  readonly #shared: Shared;
  readonly #random: RandomStream;
  readonly #transactions: Transactions;
  readonly #watches: V3Watches;
  /** Each key as a v3 client last read it. */
  readonly #seen = new Map<string, KeyValue>();

  constructor(context: WorkloadContext, shared: Shared) {
    this.#context = context;
    this.#shared = shared;
    this.#random = context.cluster.random("v3");
    this.#transactions = new Transactions(context);
    this.#watches = new V3Watches(context);
    this.#countMoves();
  }

  check(): void {
    const { world, cluster, log } = this.#context;
    if (!log.isComplete) return;
    const model = new KeyModel(log);
    this.#transactions.check(model);
    this.#watches.check(model);
    if (cluster.shape.hasTinyLog === true) world.count("tinyLogChecked");
    const members = cluster.members.flatMap(({ running }) => running ?? []);
    if (members.some(({ server }) => server.featureLevel === 0)) return;
    world.count("v3KeysCompared");
    for (const member of members) {
      const states = [new Map(keysOf(member).map((kv) => [kv.key, kv])), model.at(member.server.etcdIndex)];
      const [actual, expected] = states.map((state) =>
        RANGES.flatMap((one) => select(state, one).map(describe)).join(),
      );
      if (actual !== expected)
        world.violate("same-state", `${member.machine.name} has ${actual} instead of ${expected}`);
    }
  }

  /** A register is never deleted, so a comparison of its version or modify revision stands for one of its value. */
  async v3Register(attempt: Attempt): Promise<Outcome<unknown>> {
    const key = `/r/${attempt.variant % REGISTER_COUNT}`;
    const seen = this.#seen.get(key);
    const f = this.#random.pick<RegisterOperation["f"]>(
      seen === undefined ? ["read", "write"] : ["read", "write", "cas", "cas"],
    );
    const value = this.#context.log.nextValue();
    const read = range({ key, rangeEnd: "" });
    const target = this.#random.pick([CompareTarget.VERSION, CompareTarget.MOD, CompareTarget.VALUE]);
    const compare = f === "cas" ? [unchanged(key, seen, target)] : [];
    const success = f === "read" ? [read] : [put(key, `${value}`), read];
    const record = this.#shared.keys.begin(f, attempt, value, Number(seen?.value));
    const outcome = await this.#send(attempt, { compare, success, failure: [read] });
    record(outcome, ({ succeeded, responses }) =>
      f === "read" ? numberOf(responses[0]?.responseRange?.kvs[0]?.value.toString()) : succeeded,
    );
    return outcome;
  }

  async kvRegister(attempt: Attempt): Promise<Outcome<unknown>> {
    const key = `/r/${attempt.variant % REGISTER_COUNT}`;
    const expected = this.#seen.get(key)?.value.toString();
    const f: RegisterOperation["f"] = expected === undefined || this.#random.chance(0.5) ? "write" : "cas";
    const value = this.#context.log.nextValue();
    const path = `/1${key}`;
    const check = { path, exists: null, value: expected ?? null, modifiedIndex: null, createdIndex: null };
    const record = this.#shared.keys.begin(f, attempt, value, Number(expected));
    const writes = [writeOf(path, `${value}`)];
    const outcome = await this.#shared.transfers.commit(attempt, writes, f === "cas" ? [check] : []);
    record(outcome, ({ failure }) => failure === null);
    return outcome;
  }

  async v3Transfer(attempt: Attempt): Promise<Outcome<unknown>> {
    const { world, log } = this.#context;
    const { machine, variant } = attempt;
    const read = await this.#send(attempt, txn(range({ key: "/a/", rangeEnd: "/a0" })));
    if (read.kind !== "ok") return read;
    const { kvs } = read.value.responses[0]!.responseRange!;
    this.#shared.transfers.checkSum(
      kvs.map(({ value }) => value.toString()),
      `a range on ${machine.name}`,
    );
    const sides = [1 + variant, -1 - variant].map((amount, side) => {
      const key = `/a/${(variant + side) % 3}`;
      const kv = kvs.find((one) => one.key === key);
      const compare = unchanged(key, kv, side === 0 ? CompareTarget.VERSION : CompareTarget.MOD);
      return { compare, write: put(key, `${balanceOf(kv?.value.toString()) + amount} ${log.nextValue()}`) };
    });
    const compare = sides.map((side) => side.compare);
    const outcome = await this.#send(attempt, { ...txn(...sides.map(({ write }) => write)), compare });
    if (outcome.kind === "ok" && outcome.value.succeeded) world.count("v3Transferred");
    return outcome;
  }

  /** Reads up to three ranges, between which the member may apply writes. */
  v3Read(attempt: Attempt): Promise<Outcome<unknown>> {
    const { acknowledgedIndex, firstIndex } = this.#context.log;
    const random = this.#random;
    const serializable = random.chance(0.2);
    const reads = Array.from({ length: random.between(1, 3) }, () => {
      const past = acknowledgedIndex - random.below(random.pick([5, 30, 200]));
      const revision = !serializable && past >= firstIndex && random.chance(0.5) ? past : 0;
      return range({ ...random.pick(RANGES), revision, serializable, limit: random.pick([0, 0, 2]) });
    });
    return this.#send(attempt, txn(...reads));
  }

  /** `/kv/` clients renew and revoke the lease, and attach other keys to it. */
  async v3Grant(attempt: Attempt): Promise<Outcome<unknown>> {
    const { world, log } = this.#context;
    const granted = await this.#shared.leases.acquire(attempt, async (server, context) => {
      const request = { id: null, ttl: 2 + (attempt.variant % 2), keptDepth: 0 };
      return (await server.v3.grant(request, null, context)).lease;
    });
    if (granted.kind !== "ok") return granted;
    world.count("v3LeaseGranted");
    const keys = [`/l/${attempt.variant % 5}`, this.#random.pick(TREE_KEYS)];
    return this.#send(
      attempt,
      txn(...keys.map((key) => put(key, `${log.nextValue()}`, { lease: granted.value.id }))),
    );
  }

  async v3Tree(attempt: Attempt): Promise<Outcome<unknown>> {
    for (let left = TREE_TXNS; ;) {
      const outcome = await this.#send(attempt, this.#drawTreeTxn());
      if (outcome.kind !== "ok" || --left === 0) return outcome;
    }
  }

  /** Changes the tree through v2 or `/kv/`. Many of these writes meet a directory or a missing key, and are rejected. */
  v2Tree(attempt: Attempt): Promise<Outcome<unknown>> {
    const { world, log } = this.#context;
    const { keys, transfers } = this.#shared;
    const { machine } = attempt;
    const path = this.#random.pick(TREE_PATHS);
    const val = `${log.nextValue()}`;
    const expiration =
      BigInt(EPOCH_MS + Math.floor(world.nowMs + machine.clockOffsetMs) + 2_000) * 1_000_000n;
    const kind = this.#random.pick(TREE_WRITES);
    if (kind === "delete")
      return keys.send(attempt, requestOf("DELETE", path, { recursive: true, dir: true }));
    if (kind === "replace") {
      const removal = { ...writeOf("/1/m/a", ""), op: "delete", recursive: true } as const;
      return transfers.commit(attempt, [removal, writeOf("/1/m/a/b", val)]);
    }
    // At level 0, a refresh changes the modify revision that the key will start with.
    if (kind === "refresh" && (machine.running?.server.featureLevel ?? 0) >= 3)
      return keys.send(attempt, requestOf("PUT", "/1/m/a-b", { expiration, refresh: true, prevExist: true }));
    return keys.send(attempt, requestOf("PUT", path, kind === "ttl" ? { val, expiration } : { val }));
  }

  #drawTreeTxn(): FlatTxn {
    const random = this.#random;
    const deletion = random.chance(0.4)
      ? random.pick([RANGES[1]!, RANGES[2]!, RANGES[3]!, RANGES[5]!])
      : null;
    const keys = new Set([random.pick(TREE_KEYS), random.pick(TREE_KEYS)]);
    const suffix = this.#context.cluster.shape.hasBinaryValues === true ? BINARY_SUFFIX : "";
    const writes: RequestOp[] = [...keys]
      .filter((key) => deletion === null || !includes(deletion, key))
      .map((key) => put(key, `${this.#context.log.nextValue()}${suffix}`, { prevKv: true }));
    if (deletion !== null)
      writes.splice(random.below(3), 0, del(deletion.key, deletion.rangeEnd, { prevKv: true }));
    const read = range(RANGES[1]!);
    const key = random.pick(TREE_KEYS);
    const compare = random.chance(0.3) ? [unchanged(key, this.#seen.get(key), random.below(3))] : [];
    const guarded = { compare, success: [...writes, read], failure: [read] };
    return random.chance(0.2) ? txn({ requestTxn: guarded }) : guarded;
  }

  async #send(attempt: Attempt, request: FlatTxn): ReturnType<Transactions["send"]> {
    const outcome = await this.#transactions.send(attempt, request);
    if (outcome.kind === "ok")
      for (const { responseRange } of outcome.value.responses)
        for (const kv of responseRange?.kvs ?? []) this.#seen.set(kv.key, kv);
    return outcome;
  }

  #countMoves(): void {
    const { world, cluster, log } = this.#context;
    const moved = new Set<string>();
    log.onEvent((event) => {
      const { action, node } = event;
      if (action === "set" && moved.delete(`${node.key}/~value`)) world.count("keyMovedBack");
      if (!isMove(event)) return;
      moved.add(node.key);
      world.count("keyMoved");
      if (cluster.running.some(isTakingSnapshot)) world.count("keyMovedDuringSnapshot");
      if (node.lease !== undefined) world.count("leasedKeyMoved");
    });
  }
}

function isTakingSnapshot({ server }: Incarnation): boolean {
  const { store } = server.localState;
  return store instanceof Store && store.rules.tree.listeners.size > 0;
}

function numberOf(value: string | undefined): number | null {
  return value === undefined ? null : Number(value);
}
