// A short-lived program that makes concurrent writes of all kinds through one real client, and records each call.

import { z } from "zod";
import type { Caller } from "../applications/client-http.ts";
import {
  Client,
  ClientError,
  EtcdError,
  type KeyResult,
  type TransportRequest,
  type TransportResponse,
  type TxnResult,
} from "../applications/library.ts";
import type { Recoveries } from "../recoveries.ts";
import type { RandomStream } from "../shared.ts";
import { verdictOf } from "./copies.ts";
import { BASE_TTL, type History } from "./history.ts";
import type { Incident, Incidents } from "./incidents.ts";
import type { LossyHttp } from "./lossy-http.ts";
import type { RetryPlan } from "./plan.ts";

const KEYS = ["/app/a", "/app/b", "/app/c"] as const;
const KINDS = [
  "set",
  "create",
  "swap",
  "delete",
  "append",
  "txn",
  "txn",
  "raw",
  "grant",
  "attach",
  "revoke",
] as const;
/** Exceeds the values that a stored outcome may have. */
const LARGE_PADDING = ".".repeat(70_000);

/** Stands for the reason of a signal, after which the write may or may not be applied. */
export const CANCELLED = new ClientError("E_TIMEOUT", "the signal has aborted", { outcomeUnknown: true });

/** What a call has returned. A field is absent if the response does not have it. */
export interface Result {
  /** False if a check of a transaction has failed. */
  readonly ok: boolean;
  readonly index?: number;
  readonly key?: string;
  readonly previous?: string | null;
  readonly read?: { readonly key: string; readonly value: string | null };
  readonly lease?: string;
}

/** A call that has ended. `moments` orders its start and end among all calls. */
export interface Call {
  readonly tag: string;
  readonly kind: (typeof KINDS)[number];
  /** The key, or the lease of a revocation. */
  readonly target: string;
  readonly writer: Writer;
  readonly moments: readonly [start: number, end: number];
  /** The cluster's generation when the call started. */
  readonly generation: number;
  readonly incidents: readonly Incident[];
  /** Whether any member had confirmed write IDs to the client. Until then, it does not wait for an outage to end. */
  readonly isConfirmed: boolean;
  /** Whether the client has received an abridged response during the call. */
  readonly mayBeAbridged: boolean;
  /** Whether the user may have lost its read permission, so that a response may omit values. */
  readonly mayBeRevoked: boolean;
  readonly outcome: Result | ClientError | EtcdError;
}

export interface WriterDeps {
  readonly recoveries: Recoveries;
  readonly plan: RetryPlan;
  readonly http: LossyHttp;
  readonly history: History;
  readonly incidents: Incidents;
  readonly random: RandomStream;
  readonly caller: Caller;
  /** The endpoints at which a proxy drops the write ID. */
  readonly proxied: readonly string[];
  /** Whether every member is at feature level 4. */
  readonly isAtLevel4: boolean;
}

/** One client, and therefore one session. */
export class Writer {
  /** Whether each write can have an ID, so that the client must repeat it. */
  readonly hasIds: boolean;
  readonly #deps: WriterDeps;
  readonly #client: Client;
  #isConfirmed = false;
  #abridgedAtMs = -1;

  constructor(deps: WriterDeps) {
    const { recoveries, random, caller, proxied } = deps;
    this.#deps = deps;
    this.hasIds = deps.isAtLevel4 && proxied.length === 0;
    this.#client = new Client({
      endpoints: recoveries.cluster.founders.map(({ clientUrl }) => clientUrl),
      probeAfterMs: 250, // the default with the system clock
      clock: {
        after: (delayMs, callback) => caller.process.after(delayMs, callback),
        monotonicMs: () => caller.process.now(),
      },
      random: () => random.below(2 ** 32) / 2 ** 32,
      transport: { send: (request) => this.#send(request), close: () => Promise.resolve() },
    });
  }

  /** Runs up to three sequences of calls concurrently, and closes the client. */
  async run(): Promise<Call[]> {
    const sequences = Array.from({ length: this.#deps.random.between(1, 3) }, () => this.#runSequence());
    const calls = await Promise.all(sequences);
    await this.#client.close();
    return calls.flat();
  }

  async #send(request: TransportRequest): Promise<TransportResponse> {
    const { http, caller, proxied, recoveries } = this.#deps;
    const response = await http.send(caller, request, proxied);
    this.#isConfirmed ||= response.header("x-kv-write") !== null;
    if (verdictOf(response) === "abridged") this.#abridgedAtMs = recoveries.cluster.world.nowMs;
    return response;
  }

  async #runSequence(): Promise<Call[]> {
    const { recoveries, random } = this.#deps;
    const { world } = recoveries.cluster;
    const calls: Call[] = [];
    let lease: string | undefined;
    for (let count = random.between(1, 6); count > 0; count--) {
      await world.sleep(random.below(random.pick([5, 100, 500])));
      const drawn = random.pick(
        lease === undefined ? KINDS : (["attach", "revoke", "revoke", "set"] as const),
      );
      const kind = lease === undefined && (drawn === "attach" || drawn === "revoke") ? "set" : drawn;
      const call = await this.#call(
        kind,
        kind === "attach" || kind === "revoke" ? lease! : random.pick(KEYS),
      );
      calls.push(call);
      if (kind === "grant" && !(call.outcome instanceof Error)) lease = call.outcome.lease;
      if (kind === "revoke") lease = undefined;
      if (call.outcome === CANCELLED && call.target.startsWith("/")) calls.push(await this.#overtake(call));
    }
    return calls;
  }

  /** Writes the key of a cancelled call, and then delivers a copy of the cancelled write. */
  async #overtake({ tag, target }: Call): Promise<Call> {
    const { http, recoveries } = this.#deps;
    const later = await this.#call("set", target);
    http.resend(tag, recoveries.cluster.machine("leader"));
    return later;
  }

  async #call(kind: Call["kind"], target: string): Promise<Call> {
    const { recoveries, incidents, http, random } = this.#deps;
    const { world, generation } = recoveries.cluster;
    const [start, startMs] = [world.nextMoment(), world.nowMs];
    const tag = `w${start}`;
    world.trace(`${tag} starts: ${kind} ${target}`);
    const signal = random.chance(0.15) ? AbortSignal.timeout(random.below(random.pick([5, 100]))) : undefined;
    const outcome = await this.#write(kind, target, start, signal).catch((error: unknown) => {
      if (error === signal?.reason) return CANCELLED;
      if (error instanceof ClientError || error instanceof EtcdError) return error;
      throw error;
    });
    world.record(
      `${tag} ends: ${outcome instanceof Error ? String(outcome) : (outcome.index ?? outcome.lease)}`,
    );
    return {
      tag,
      kind,
      target,
      writer: this,
      moments: [start, world.nextMoment()],
      generation,
      incidents: incidents.since(startMs),
      isConfirmed: this.#isConfirmed,
      mayBeAbridged: this.#abridgedAtMs >= startMs,
      mayBeRevoked: http.copies.mayBeRevoked,
      outcome,
    };
  }

  async #write(kind: Call["kind"], target: string, number: number, signal?: AbortSignal): Promise<Result> {
    const { plan, random } = this.#deps;
    const client = this.#client;
    const value = `w${number}${plan.hasLargeValues && random.chance(0.15) ? LARGE_PADDING : ""}`;
    switch (kind) {
      case "set":
        return resultOf(await client.keys.set(target, value, { signal }));
      case "create":
        return resultOf(await client.keys.create(target, value, { signal }));
      case "swap":
        return resultOf(
          await client.keys.compareAndSwap(target, value, { prevIndex: this.#indexOf(target), signal }),
        );
      case "delete":
        return resultOf(await client.keys.delete(target, { signal }));
      case "append":
        return resultOf(await client.keys.createInOrder("/app/queue", value, { signal }));
      case "attach":
        return resultOf(await client.keys.set(`/app/leased/${number}`, value, { lease: target, signal }));
      case "txn":
        return this.#transact(target, value, signal);
      case "raw": {
        const body = await client.request("PUT", `/kv/raw${target}`, { json: value, signal });
        return { ok: true, ...z.object({ index: z.int() }).parse(body) };
      }
      case "grant": {
        const body = await client.request("POST", "/kv/leases", { json: { ttl: BASE_TTL + number }, signal });
        return { ok: true, lease: z.object({ id: z.string() }).parse(body).id };
      }
      case "revoke":
        break;
    }
    await client.request("DELETE", `/kv/leases/${target}`, { signal });
    return { ok: true, lease: target };
  }

  async #transact(target: string, value: string, signal?: AbortSignal): Promise<Result> {
    const { random } = this.#deps;
    const key = random.pick(KEYS);
    const txn = this.#client.txn().get(key).set(target, value);
    if (random.chance(0.5)) txn.check({ key: target, modifiedIndex: this.#indexOf(target) });
    const { ok, index, reads } = await txn.commit({ signal });
    return { ok, index, read: { key, value: valueOf(reads[0] ?? null) } };
  }

  /** Returns a key's current index without a request, so that most comparisons succeed. */
  #indexOf(key: string): number {
    const { history, recoveries } = this.#deps;
    return history.lastEvent(recoveries.cluster.generation, `/1${key}`)?.node.modifiedIndex ?? 1;
  }
}

/** Returns null for a missing key, and for a value that an abridged response lacks. */
function valueOf(node: TxnResult["reads"][number]): string | null {
  try {
    return node?.value ?? null;
  } catch (error) {
    if (error instanceof ClientError && error.code === "E_TOO_LARGE") return null;
    throw error;
  }
}

function resultOf({ node, prevNode }: KeyResult): Result {
  return { ok: true, index: node.modifiedIndex, key: node.key, previous: prevNode?.value ?? null };
}
