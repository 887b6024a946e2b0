// Compares what each call has reported with what the members have applied.
//
// - `applied-twice`: no write takes effect more than once.
// - `lost-write`, `wrong-result`: a call that has returned has taken effect, and reports its own index and values.
// - `failed-but-applied`: a call that has failed without `outcomeUnknown` has no effect.
// - `late-overwrite`: a write never overwrites one that its client started after the call had ended.
// - `call-failed`: a call that can have an ID fails only for a reason that the plan has injected.

import type { StoreEvent } from "@kv/store";
import { OUTCOME_VALUES_MAX_UNITS } from "../../../packages/server/src/entries/once/outcome.ts";
import { EtcdError, EtcdErrorCode, type ClientError } from "../applications/library.ts";
import type { SimCluster } from "../cluster.ts";
import { tagIn, type History } from "./history.ts";
import type { RetryPlan } from "./plan.ts";
import { CANCELLED, type Call, type Result } from "./writer.ts";

const { KeyNotFound, CompareFailed, KeyExists, LeaseNotFound, Unauthorized, OutcomeForgotten } =
  EtcdErrorCode;

/** The errors that report a failed condition. */
const CONDITION_CODES: Partial<Record<Call["kind"], number[]>> = {
  create: [KeyExists],
  swap: [KeyNotFound, CompareFailed],
  delete: [KeyNotFound],
};

/** Checks all calls of a simulation. All members must have converged. */
export class CallChecker {
  readonly #cluster: SimCluster;
  readonly #plan: RetryPlan;
  readonly #history: History;
  readonly #calls: readonly Call[];
  /** The events of each tag. Deletions have none. */
  readonly #events: Map<string | null, StoreEvent[]>;

  constructor(cluster: SimCluster, plan: RetryPlan, history: History, calls: readonly Call[]) {
    this.#cluster = cluster;
    this.#plan = plan;
    this.#history = history;
    this.#calls = calls;
    this.#events = Map.groupBy(history.events(), ({ node }) => tagIn(node.value));
  }

  check(): void {
    if (this.#events.has("w0")) this.#cluster.world.violate("applied-twice", "a reused ID was accepted");
    for (const call of this.#calls) {
      const { outcome } = call;
      const count = this.#effectCount(call);
      if (count > 1) this.#violate("applied-twice", call, `took effect ${count} times`);
      if (outcome instanceof Error) this.#checkError(call, outcome, count);
      else this.#checkResult(call, outcome, count);
    }
    this.#checkDeletions();
  }

  #effectCount(call: Call): number {
    const { tag, kind, target, outcome } = call;
    if (kind === "grant") return this.#history.leasesOf(tag).length;
    if (kind !== "revoke") return this.#eventsOf(call).length;
    // A recovery may remove a lease or bring it back, so only the call's own report is left.
    if (this.#cluster.generation > 0) return outcome instanceof Error ? 0 : 1;
    return this.#cluster.mostAdvanced()!.server.leases.local.get(target, null) === null ? 1 : 0;
  }

  /** A deletion has no tag, so it is found by the index that its call has returned. */
  #eventsOf({ tag, kind, outcome }: Call): StoreEvent[] {
    if (kind !== "delete") return this.#events.get(tag) ?? [];
    if (outcome instanceof Error) return [];
    return (this.#events.get(null) ?? []).filter(({ node }) => node.modifiedIndex === outcome.index);
  }

  #checkResult(call: Call, result: Result, effectCount: number): void {
    this.#cluster.world.count("callReturned");
    if (result.ok && effectCount === 0) this.#violate("lost-write", call, "has no effect");
    if (!result.ok && effectCount > 0) this.#violate("failed-but-applied", call, "reported a failed check");
    const expect = (field: string, actual: unknown, expected: unknown): void => {
      if (actual === undefined || actual === expected) return;
      if (actual === null && mayOmit(call, String(expected))) return;
      const [got, wanted] = [actual, expected].map((value) => String(value).slice(0, 40));
      this.#violate("wrong-result", call, `returned the ${field} ${got} instead of ${wanted}`);
    };
    if (call.kind === "grant") expect("lease", result.lease, this.#history.leasesOf(call.tag)[0]);
    for (const { node, prevNode } of this.#eventsOf(call)) {
      expect("index", result.index, node.modifiedIndex);
      expect("key", result.key, node.key.slice("/1".length));
      expect("previous value", result.previous, prevNode?.value ?? null);
    }

    const { read, index = 0, ok } = result;
    const { generation, incidents } = call;
    if (read === undefined || incidents.includes("recovery")) return;
    const last = this.#history.lastEvent(generation, `/1${read.key}`, ok ? index - 1 : index);
    // A recovered cluster starts with keys for which it has no event.
    if (last !== undefined || generation === 0) expect("read", read.value, last?.node.value ?? null);
  }

  #checkError(call: Call, error: ClientError | EtcdError, effectCount: number): void {
    if (!error.outcomeUnknown && effectCount > 0) this.#violate("failed-but-applied", call, String(error));
    if (error.outcomeUnknown) this.#cluster.world.count("outcomeUnknown");
    if (!call.writer.hasIds) return;
    if (error !== CANCELLED && !this.#isExpected(call, error))
      this.#violate("call-failed", call, String(error));

    const [event] = this.#eventsOf(call);
    const overwritten = this.#calls.find(
      (later) =>
        later.writer === call.writer &&
        later.moments[0] > call.moments[1] &&
        this.#eventsOf(later).some(
          ({ node }) => node.key === event?.node.key && node.modifiedIndex < event.etcdIndex,
        ),
    );
    if (overwritten !== undefined) this.#violate("late-overwrite", call, `overwrote ${overwritten.tag}`);
  }

  #isExpected(call: Call, error: ClientError | EtcdError): boolean {
    const { kind, generation, incidents, isConfirmed, mayBeRevoked } = call;
    const { restriction, limits, hasOutage } = this.#plan;
    const isOutage = incidents.includes("quorumLoss") && (hasOutage || !isConfirmed);
    if (!(error instanceof EtcdError)) return isOutage;
    const { errorCode, rejection, outcomeUnknown } = error;
    if (errorCode === OutcomeForgotten)
      return incidents.includes("recovery") || Object.keys(limits).length > 0;
    if (outcomeUnknown || rejection === "unavailable") return isOutage;
    if (errorCode === LeaseNotFound) return generation > 0 || incidents.includes("recovery");
    if (errorCode === Unauthorized) return mayBeRevoked;
    if (rejection === "quota") return restriction?.kind === "quota";
    return CONDITION_CODES[kind]?.some((code) => code === errorCode) === true;
  }

  /** Checks that each deletion is the result of its own call, or of a call whose outcome is unknown. */
  #checkDeletions(): void {
    const deletes = this.#calls.filter(({ kind }) => kind === "delete");
    for (const [key, calls] of Map.groupBy(deletes, ({ target }) => `/1${target}`)) {
      const events = (this.#events.get(null) ?? []).filter(({ node }) => node.key === key);
      const claimed = calls.flatMap((call) => this.#eventsOf(call));
      const unknown = calls.filter(({ outcome }) => outcome instanceof Error && outcome.outcomeUnknown);
      if (new Set(claimed).size < claimed.length)
        this.#cluster.world.violate("wrong-result", `two calls returned the same deletion of ${key}`);
      if (events.length > claimed.length + unknown.length)
        this.#cluster.world.violate("applied-twice", `${key} was deleted more often than its calls allow`);
    }
  }

  #violate(invariant: string, { tag, kind, target }: Call, text: string): void {
    this.#cluster.world.violate(invariant, `${tag} (${kind} ${target}): ${text}`);
  }
}

/** Whether the response to a call may lack a value. */
function mayOmit({ mayBeRevoked, mayBeAbridged }: Call, value: string): boolean {
  return mayBeRevoked || (mayBeAbridged && value.length > OUTCOME_VALUES_MAX_UNITS);
}
