// The v2 key operations. It checks that registers are linearizable, that indexes follow real time across all
// keys, and that a restarted member does not serve reads from before its start.

import { checkLinearizable, type RegisterOperation } from "@kv/raft/sim";
import { ErrorCode, type StoreEvent } from "@kv/store";
import type { Request } from "../../../packages/server/src/entries/v2/request.ts";
import type { Incarnation, Machine } from "../machine.ts";
import type { Outcome } from "./clients.ts";
import { eventOf, requestOf, type WorkloadContext } from "./context.ts";

export const REGISTER_COUNT = 3;
/** More than the 1,000 events that a member keeps, so that watches have gaps. */
const BURST_WRITES = 1_100;

/** One attempt of an operation. `variant` selects the key. */
export interface Attempt {
  readonly machine: Machine;
  readonly variant: number;
  readonly timeoutMs: number;
}

/** Registers under /r, and a queue of in-order keys under /q. */
export class Keys {
  readonly #context: WorkloadContext;
  readonly #history: RegisterOperation[] = [];
  /** The last value of each register that a client has seen. */
  readonly #lastValues: number[] = [];
  readonly #queued: string[] = [];
  readonly #unknownValues: string[] = [];
  /** The index that was acknowledged when each process started. */
  readonly #indexAtStart = new Map<Machine, number>();

  constructor(context: WorkloadContext) {
    this.#context = context;
    for (const [path, value] of context.log.filesAt("/1/r/", 0)) {
      const [key, call] = [Number(path.slice("/1/r/".length)), context.world.nextMoment()];
      this.#history.push({
        client: call,
        key,
        f: "write",
        call,
        arg: Number(value),
        return: context.world.nextMoment(),
        out: true,
      });
    }
    context.cluster.onStarted(({ machine }) =>
      this.#indexAtStart.set(machine, context.log.acknowledgedIndex),
    );
  }

  /** Sends a write or a linearizable read, and checks its index. A plain GET follows the read barrier. */
  async send(
    { machine, timeoutMs }: Omit<Attempt, "variant">,
    request: Request,
  ): Promise<Outcome<StoreEvent>> {
    const { world, clients, log } = this.#context;
    const isWrite = request.method !== "GET" && request.method !== "QGET";
    const indexBefore = log.acknowledgedIndex;
    const outcome = await clients.call(machine, { timeoutMs, isWrite }, async (server, context) => {
      if (!isWrite && !request.quorum) {
        await server.readBarrier(context);
        world.count("barrierRead");
      }
      return eventOf(await server.do(request, context));
    });
    if (world.isTracing)
      world.trace(`${machine.name} ${request.method} ${request.path} ${request.val}: ${outcome.kind}`);
    if (request.val !== "" && outcome.kind === "unknown") this.#unknownValues.push(request.val);
    else if (request.val !== "" && outcome.kind !== "ok") log.forbid(request.val);
    if (outcome.kind !== "ok") return outcome;
    const { etcdIndex } = outcome.value;
    if (etcdIndex < indexBefore + (isWrite ? 1 : 0))
      world.violate(
        "linearizability",
        `${machine.name} responded with index ${etcdIndex} after ${indexBefore}`,
      );
    log.acknowledgedIndex = Math.max(log.acknowledgedIndex, etcdIndex);
    if (isWrite) log.add(outcome.value, machine.name);
    return outcome;
  }

  async register(
    f: RegisterOperation["f"],
    attempt: Attempt,
    usesBarrier = false,
  ): Promise<Outcome<unknown>> {
    const { world, log } = this.#context;
    const key = attempt.variant % REGISTER_COUNT;
    const value = log.nextValue();
    const expected = this.#lastValues[key] ?? value;
    const request =
      f === "read"
        ? requestOf("GET", `/1/r/${key}`, { quorum: !usesBarrier })
        : requestOf("PUT", `/1/r/${key}`, { val: `${value}`, prevValue: f === "cas" ? `${expected}` : "" });
    const call = world.nextMoment();
    const outcome = await this.send(attempt, request);
    if (outcome.kind === "dropped") return outcome;
    const operation = {
      client: call,
      key,
      f,
      call,
      arg: { read: null, write: value, cas: [expected, value] as const }[f],
    };
    if (outcome.kind === "ok") {
      const current = (this.#lastValues[key] = Number(outcome.value.node.value));
      this.#history.push({ ...operation, return: world.nextMoment(), out: f === "read" ? current : true });
    } else if (outcome.kind === "rejected") {
      const code = outcome.error.errorCode;
      if (f === "write" || (code !== ErrorCode.KeyNotFound && code !== ErrorCode.CompareFailed))
        throw outcome.error;
      this.#history.push({ ...operation, return: world.nextMoment(), out: f === "read" ? null : false });
    } else this.#history.push({ ...operation, return: null, out: "unknown" });
    return outcome;
  }

  /**
   * Starts a register operation of another API, and returns the function that records its end. `outOf` returns the value
   * that was read, or whether the write took effect. A rejected operation has no effect.
   */
  begin(
    f: RegisterOperation["f"],
    { variant }: Attempt,
    value: number,
    expected: number,
  ): <T>(outcome: Outcome<T>, outOf: (result: T) => number | boolean | null) => void {
    const { world } = this.#context;
    const call = world.nextMoment();
    const arg = { read: null, write: value, cas: [expected, value] as const }[f];
    const operation = { client: call, key: variant % REGISTER_COUNT, f, call, arg };
    return (outcome, outOf) => {
      if (outcome.kind === "unknown") this.#history.push({ ...operation, return: null, out: "unknown" });
      else if (outcome.kind === "ok")
        this.#history.push({ ...operation, return: world.nextMoment(), out: outOf(outcome.value) });
    };
  }

  async append(attempt: Attempt): Promise<Outcome<unknown>> {
    const outcome = await this.send(
      attempt,
      requestOf("POST", "/1/q", { val: `${this.#context.log.nextValue()}` }),
    );
    if (outcome.kind === "rejected") throw outcome.error;
    if (outcome.kind === "ok") this.#queued.push(outcome.value.node.key);
    return outcome;
  }

  /** Deletes the oldest in-order key, which must still exist. */
  async delete(attempt: Attempt): Promise<Outcome<unknown>> {
    const key = this.#queued.shift();
    if (key === undefined) return this.append(attempt);
    const outcome = await this.send(attempt, requestOf("DELETE", key));
    if (outcome.kind === "rejected")
      this.#context.world.violate("lost-write", `${key}: ${outcome.error.message}`);
    return outcome;
  }

  async burst({ machine }: Attempt): Promise<Outcome<unknown>> {
    const { clients, log } = this.#context;
    const requests = Array.from({ length: BURST_WRITES }, () =>
      requestOf("PUT", "/1/burst", { val: `${log.nextValue()}` }),
    );
    return clients.call(machine, { timeoutMs: 10_000 }, (server) =>
      Promise.all(requests.map(async (request) => server.do(request))),
    );
  }

  /** Reads from a member's store. It may be stale, but must include what was acknowledged before the start. */
  async localRead({ machine, timeoutMs }: Attempt): Promise<Outcome<unknown>> {
    const { world, clients } = this.#context;
    const outcome = await clients.call(machine, { timeoutMs }, async (server, context) =>
      eventOf(await server.do(requestOf("GET", "/1"), context)),
    );
    if (outcome.kind !== "ok" || this.#mayServeStale(outcome.from)) return outcome;
    const { etcdIndex } = outcome.value;
    if (etcdIndex < (this.#indexAtStart.get(machine) ?? 0))
      world.violate("stale-after-start", `${machine.name} served index ${etcdIndex} before it had caught up`);
    return outcome;
  }

  check(): void {
    const { world, log } = this.#context;
    for (const value of this.#unknownValues) if (log.has(value)) world.count("unknownWriteApplied");
    const verdict = checkLinearizable(this.#history);
    if (verdict.kind !== "linearizable") world.violate("linearizability", JSON.stringify(verdict));
  }

  /** A member that cannot catch up within two election timeouts serves what it has. */
  #mayServeStale({ server, process }: Incarnation): boolean {
    return !server.readiness.isReady && process.now() >= 2 * this.#context.cluster.shape.options.electionMs;
  }
}
