// Makes one member sick, and runs a steady client on each founder. It checks progress:
//
// - `progress`: a call through a healthy member succeeds within a bound.
// - `renewed-lease-expired`: a lease that is renewed through a healthy member does not expire.
//
// At feature level 3, a member whose disk is slow or hung counts as healthy until it restarts or the level rises. The
// load is far too small to reach its limit of unsaved entries.
//
// It also inspects the disks:
//
// - `unsaved-write`: when a write is acknowledged, a quorum has fsynced it.
// - `failover-write`: a write that has failed with DEADLINE_EXCEEDED is never in a WAL.
// - `snapshot-ahead`: a member records a snapshot in its WAL only after the entries that the snapshot covers.

import { PUT_REQUEST } from "../../../packages/server/src/entries/v3/key-messages.ts";
import { KvErrorCode } from "../../../packages/server/src/errors/kv-error.ts";
import { GrpcStatus } from "../../../packages/server/src/errors/v3-error.ts";
import type { Faults } from "../faults.ts";
import type { Incarnation, Machine } from "../machine.ts";
import type { Fault } from "../plan.ts";
import { Decoder, decodeEntryRecord, decodeSnapshotPosition, RecordType } from "../shared.ts";
import { SICK_FROM_MS } from "../sick-plan.ts";
import type { Outcome } from "./clients.ts";
import { requestOf, type WorkloadContext } from "./context.ts";
import type { Keys } from "./keys.ts";
import { post } from "./v3/json-calls.ts";
import type { Workload } from "./workload.ts";

/** The bound of a call. A round trip takes at most 80 ms. */
const STEADY_BOUND_MS = 1_000;
/** The bound while the sick member leads or is replaced, in addition to `FAILOVER_ELECTIONS` election timeouts. */
const FAILOVER_BOUND_MS = 2_000;
const FAILOVER_ELECTIONS = 4;
/** A restarted member is healthy after this time. */
const CATCH_UP_MS = 1_500;

const CALL_INTERVAL_MS = 250;
/** Longer than the member's own timeout. */
const CALL_TIMEOUT_MS = 10_000;
const LEASE_TTL = 5;
const RENEWAL_INTERVAL_MS = 1_000;

/** The sick member of a plan, and the clients that must not notice it. */
export class SickMember {
  readonly #context: WorkloadContext;
  readonly #keys: Keys;
  readonly #faults: Faults;
  #sick: Machine | null = null;
  /** The sick member's process and the feature level at the start of a sickness that must delay no call. */
  #tolerated: { readonly member: Incarnation | null; readonly level: number } | null = null;
  /** When the sick member was last seen to lead. */
  #ledAtMs = Number.NEGATIVE_INFINITY;
  /** Whether a fault has hit the healthy members too, which ends the checks of progress. */
  #isDisturbed = false;
  readonly #failedOver: string[] = [];

  constructor({ context, keys }: Workload, faults: Faults) {
    this.#context = context;
    this.#keys = keys;
    this.#faults = faults;
    const { world, cluster } = context;
    for (const [i, machine] of cluster.founders.entries()) {
      machine.onSnapshotSaved = (raftIndex) => {
        if (isAheadOfWal(machine, raftIndex))
          world.violate("snapshot-ahead", `${machine.name} at index ${raftIndex}`);
      };
      // The clients start before the sickness, and not in step.
      world.at(SICK_FROM_MS - 500 + 37 * i, () => {
        void this.#callSteadily(machine);
        if (this.#level > 0) void this.#holdLease(machine);
      });
    }
    this.#sample();
  }

  /** The sickness selects the member, and later restarts hit the same one. */
  inject(fault: Fault): void {
    const { cluster } = this.#context;
    if (["restartAll", "addMember", "updateMember"].includes(fault.kind)) this.#isDisturbed = true;
    else if ("target" in fault && ("durationMs" in fault || fault.kind === "corruptSnapshot")) {
      this.#sick = cluster.machine(fault.target);
      const member = this.#sick.running;
      const level = member?.server.featureLevel ?? 0;
      const isStall = fault.kind === "slowDisk" || fault.kind === "hungDisk";
      if (fault.kind === "corruptSnapshot" || (isStall && level > 0)) this.#tolerated = { member, level };
    }
    const isAimed = this.#sick !== null && "target" in fault && fault.kind !== "raiseLevel";
    this.#faults.inject(isAimed ? { ...fault, target: cluster.members.indexOf(this.#sick!) } : fault);
  }

  /** Checks that no disk has a write that has failed over. */
  check(): void {
    const { world, cluster } = this.#context;
    for (const value of this.#failedOver)
      for (const { name, disk } of cluster.machines)
        if (disk.contains(value, "bytes")) world.violate("failover-write", `${name} has written ${value}`);
  }

  get #level(): number {
    return this.#context.cluster.mostAdvanced()?.server.featureLevel ?? 0;
  }

  get #isTolerated(): boolean {
    return this.#tolerated?.level === this.#level && this.#tolerated.member === this.#sick?.running;
  }

  #sample(): void {
    const { world } = this.#context;
    world.after(CALL_INTERVAL_MS, () => this.#sample());
    const server = this.#sick?.running?.server;
    if (server !== undefined && server.leader === server.id) this.#ledAtMs = world.nowMs;
    this.check();
  }

  /** Whether a member has had to serve its clients from `sinceMs` until now. */
  #mustServe(machine: Machine, sinceMs: number): boolean {
    const startMs = machine.running?.process.startMs ?? Number.POSITIVE_INFINITY;
    const isHealthy = machine !== this.#sick || this.#isTolerated;
    return !this.#isDisturbed && isHealthy && startMs + CATCH_UP_MS <= sinceMs;
  }

  #boundMs(callMs: number): number {
    const failoverMs =
      FAILOVER_BOUND_MS + FAILOVER_ELECTIONS * this.#context.cluster.shape.options.electionMs;
    return !this.#isTolerated && this.#ledAtMs + failoverMs > callMs ? failoverMs : STEADY_BOUND_MS;
  }

  /** Starts calls at a fixed rate, whether or not the earlier ones have returned. */
  async #callSteadily(machine: Machine): Promise<void> {
    const { world, cluster } = this.#context;
    const attempt = { machine, timeoutMs: CALL_TIMEOUT_MS };
    for (let count = 0; world.nowMs < cluster.shape.planEndMs; count++) {
      if (count % 2 === 0) void this.#timed(machine, "write", this.#write(machine));
      else void this.#timed(machine, "read", this.#keys.send(attempt, requestOf("GET", "/1")));
      await world.sleep(CALL_INTERVAL_MS);
    }
  }

  async #timed<T>(machine: Machine, name: string, call: Promise<Outcome<T>>): Promise<Outcome<T>> {
    const { world } = this.#context;
    const callMs = world.nowMs;
    const outcome = await call;
    if (!this.#mustServe(machine, callMs)) return outcome;
    world.count("progressChecked");
    const [tookMs, boundMs] = [world.nowMs - callMs, this.#boundMs(callMs)];
    // If an election takes several rounds, the member asks the client to repeat the call.
    const isServed = outcome.kind === "ok" || (hasFailedOver(outcome) && boundMs > STEADY_BOUND_MS);
    if (!isServed || tookMs > boundMs)
      world.violate("progress", `a ${name} on ${machine.name} was ${outcome.kind} after ${tookMs} ms`);
    return outcome;
  }

  /** Writes a new key, so that a snapshot keeps the value too. At level 3, it is a put of a gRPC client. */
  async #write(machine: Machine): Promise<Outcome<unknown>> {
    const { world, cluster, clients, log } = this.#context;
    const number = log.nextValue();
    const [key, value] = [`/s/${number}`, `steady-${number}-`];
    const attempt = { machine, timeoutMs: CALL_TIMEOUT_MS, isWrite: true };
    const outcome =
      (machine.running?.server.featureLevel ?? 0) === 0
        ? await this.#keys.send(attempt, requestOf("PUT", `/1${key}`, { val: value }))
        : await clients.call(machine, attempt, (server, { signal }) =>
            post(server, signal, "/kv/put", PUT_REQUEST, [{ key, value }], true),
          );
    if (hasFailedOver(outcome)) {
      world.count("writeFailedOver");
      log.forbid(value);
      this.#failedOver.push(value);
    }
    if (outcome.kind !== "ok") return outcome;
    log.require(value);
    const saved = cluster.machines.filter(({ disk }) => disk.contains(value, "durable"));
    if (saved.length <= cluster.founders.length / 2)
      world.violate("unsaved-write", `${machine.name} acknowledged ${value} after ${saved.length} fsyncs`);
    if (!saved.includes(machine)) world.count("acknowledgedBeforeOwnFsync");
    return outcome;
  }

  async #holdLease(machine: Machine): Promise<void> {
    const { world, cluster, clients } = this.#context;
    const options = { timeoutMs: CALL_TIMEOUT_MS };
    const sinceMs = world.nowMs;
    const granted = await clients.call(machine, options, (server) => server.leases.grant(LEASE_TTL, null));
    if (granted.kind !== "ok") return;
    const renew = async (): Promise<Outcome<unknown>> => {
      const outcome = await clients.call(machine, options, (server) =>
        server.leases.renew(granted.value.id, null),
      );
      const isGone = outcome.kind === "rejected" && outcome.error.errorCode === KvErrorCode.LeaseNotFound;
      if (isGone && this.#mustServe(machine, sinceMs))
        world.violate("renewed-lease-expired", `${granted.value.id}, renewed through ${machine.name}`);
      return outcome;
    };
    while (world.nowMs < cluster.shape.planEndMs && this.#mustServe(machine, sinceMs)) {
      void this.#timed(machine, "renewal", renew());
      await world.sleep(RENEWAL_INTERVAL_MS);
    }
  }
}

/** Whether the WAL's last entry before a snapshot's record has a lower index than the snapshot. */
function isAheadOfWal({ disk }: Machine, raftIndex: number): boolean {
  let lastIndex = Number.POSITIVE_INFINITY; // the earlier segments may have been purged
  let isAhead = false;
  for (const path of [...disk.content.files.keys()].filter((one) => one.endsWith(".wal")).toSorted()) {
    for (const decoder = new Decoder(disk.content.content(path), null); decoder.next();) {
      const data = decoder.bytes.subarray(decoder.dataStart, decoder.dataEnd);
      if (decoder.type === RecordType.Entry) lastIndex = decodeEntryRecord(data)!.index;
      else if (decoder.type === RecordType.Snapshot && decodeSnapshotPosition(data).index === raftIndex)
        isAhead = lastIndex < raftIndex;
    }
  }
  return isAhead;
}

function hasFailedOver(outcome: Outcome<unknown>): boolean {
  return outcome.kind === "rejected" && outcome.error.errorCode === GrpcStatus.DeadlineExceeded;
}
