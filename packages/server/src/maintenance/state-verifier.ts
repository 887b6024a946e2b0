// Detects state divergence by comparing hashes of the members' stores at the same raft index.
//
//   any member     proposes a SYNC entry with the path /kv/hash, which changes nothing, on etcd either
//   every member   applies it, freezes its store, hashes it in slices, and serves GET /kv/hash?index=N
//   every member   then collects the other hashes, so that no member's metric outlives a repair
//
// A mismatch is logged and stops nothing, because a false alarm must not cause an outage.

import type { Logger } from "@kv/http";
import type { NodeId } from "@kv/raft";
import type { FrozenStore } from "@kv/store";
import { z } from "zod";
import type { Clock } from "../runtime/clock.ts";
import { parseJsonObject } from "../cluster/member.ts";
import { reasonOf } from "../errors/fatal-errors.ts";
import { HASH_PATH, newRequest, type Request } from "../entries/v2/request.ts";
import type { Member } from "../api/server-api.ts";
import type { StateComparison } from "../api/maintenance-api.ts";
import { hashChunks } from "./state-hash.ts";

/** The body of `GET /kv/hash`. `isPending` means that the member has yet to reach or hash that index. */
export interface HashReport {
  readonly id: string;
  readonly hash: string | null;
  readonly isPending: boolean;
}

export interface StateVerifierDeps {
  readonly id: NodeId;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly freeze: () => FrozenStore;
  readonly appliedIndex: () => number;
  readonly members: () => readonly Member[];
  readonly propose: (request: Request) => Promise<unknown>;
  /** Returns the body of a peer's `GET /kv/hash`, or null if there is none. Never rejects. */
  readonly fetchReport: (member: Member, raftIndex: number) => Promise<string | null>;
}

const KEPT_HASHES = 4;
const POLL_INTERVAL_MS = 100;

/** How long to wait for a slower peer, in addition to twice this member's hashing time. */
const PEER_TIMEOUT_MS = 30_000;

const reportSchema: z.ZodType<HashReport> = z.object({
  id: z.string(),
  hash: z.string().nullable(),
  isPending: z.boolean(),
});

/** Hashes this member's store on request, and compares the hash with those of its peers. */
export class StateVerifier {
  readonly #deps: StateVerifierDeps;
  readonly #hashes = new Map<number, string>();
  /** The raft index that is being hashed. */
  #hashing: number | null = null;
  #next: PromiseWithResolvers<{ readonly done: Promise<StateComparison> }> = Promise.withResolvers();
  #verifying: Promise<StateComparison> | null = null;
  /** The members that reported a hash in the last mismatch. Empty once they agree again. */
  #suspects: readonly NodeId[] = [];
  #lastRunMs: number;
  #isStopped = false;

  constructor(deps: StateVerifierDeps) {
    this.#deps = deps;
    this.#lastRunMs = deps.clock.now();
  }

  /** Whether the last conclusive comparison found a difference. */
  get hasMismatch(): boolean {
    return this.#suspects.length > 0;
  }

  /** Compares the members' states. Concurrent calls share one comparison. @throws {EtcdError} 300 */
  verify(): Promise<StateComparison> {
    this.#verifying ??= this.#request().finally(() => (this.#verifying = null));
    return this.#verifying;
  }

  /** Starts a comparison if no member has started one for `intervalMs`. */
  maybeVerify(intervalMs: number): void {
    const { clock, logger } = this.#deps;
    if (clock.now() - this.#lastRunMs < intervalMs) return;
    this.#lastRunMs = clock.now();
    this.verify().catch((error: unknown) =>
      logger.info("skipped state comparison", { reason: reasonOf(error) }),
    );
  }

  /** Called while the hash entry is being applied. */
  hashRequested(): void {
    const done = this.#compare(this.#deps.appliedIndex());
    this.#lastRunMs = this.#deps.clock.now();
    this.#next.resolve({ done });
    this.#next = Promise.withResolvers();
  }

  /** Returns this member's hash at a raft index, for a peer. */
  report(raftIndex: number): HashReport {
    const isPending = this.#hashing === raftIndex || this.#deps.appliedIndex() < raftIndex;
    return { id: this.#deps.id, hash: this.#hashes.get(raftIndex) ?? null, isPending };
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #request(): Promise<StateComparison> {
    const { promise: started } = this.#next;
    // A SYNC entry has no result, so its proposal always rejects: after `started`, unless it has timed out.
    await Promise.race([started, this.#deps.propose(newRequest("SYNC", HASH_PATH))]);
    return (await started).done;
  }

  async #compare(raftIndex: number): Promise<StateComparison> {
    const { id, clock } = this.#deps;
    const [members, startMs] = [this.#deps.members(), clock.now()];
    const own = this.#hashing === null ? await this.#hash(raftIndex) : null;
    const deadlineMs = clock.now() + 2 * (clock.now() - startMs) + PEER_TIMEOUT_MS;
    const hashes = await Promise.all(
      members.map(async (member) => {
        const hash = member.id === id ? own : await this.#peerHash(member, raftIndex, deadlineMs);
        return [member.id, hash] as const;
      }),
    );
    const equal = hashes.every(([, hash]) => hash !== null && hash === own);
    if (!this.#isStopped) this.#record(raftIndex, hashes);
    return { raftIndex, equal, members: Object.fromEntries(hashes) };
  }

  /** Returns null if the member stops first. */
  async #hash(raftIndex: number): Promise<string | null> {
    this.#hashing = raftIndex;
    const digest = (await hashChunks(this.#chunksOf(this.#deps.freeze()))).toString("hex");
    if (this.#isStopped) return null;
    this.#hashing = null;
    this.#hashes.set(raftIndex, digest);
    if (this.#hashes.size > KEPT_HASHES) this.#hashes.delete(Math.min(...this.#hashes.keys()));
    return digest;
  }

  /** Ends early if the member stops. */
  async *#chunksOf(frozen: FrozenStore): AsyncGenerator<Uint8Array | string> {
    const pause = (): Promise<void> => new Promise((resolve) => this.#deps.clock.defer(resolve));
    await pause(); // leave the apply loop first
    yield `${frozen.index}\n`;
    // The history and the counters are left out, because they differ legitimately.
    for await (const chunk of frozen.encode({ pause, reuseBuffer: true, stateOnly: true })) {
      if (this.#isStopped) return;
      yield chunk;
    }
  }

  async #peerHash(member: Member, raftIndex: number, deadlineMs: number): Promise<string | null> {
    const { clock, fetchReport } = this.#deps;
    while (!this.#isStopped && clock.now() < deadlineMs) {
      const body = await fetchReport(member, raftIndex);
      const { data: report } = reportSchema.safeParse(parseJsonObject(body ?? ""));
      // A replacement member may have taken over the peer URL.
      if (report?.id !== member.id) return null;
      if (!report.isPending) return report.hash;
      await new Promise<void>((resolve) => void clock.after(POLL_INTERVAL_MS, resolve));
    }
    return null;
  }

  #record(raftIndex: number, hashes: readonly (readonly [NodeId, string | null])[]): void {
    const { logger } = this.#deps;
    const known = hashes.filter(([, hash]) => hash !== null);
    if (new Set(known.map(([, hash]) => hash)).size > 1) {
      this.#suspects = known.map(([id]) => id);
      const listed = known.map(([id, hash]) => `${id}:${hash?.slice(0, 8)}`).join(",");
      logger.error("members have different state", { code: "state-mismatch", raftIndex, hashes: listed });
      return;
    }
    // A mismatch is not resolved just because the member that differed is unreachable.
    if (!hashes.some(([id, hash]) => hash === null && this.#suspects.includes(id))) this.#suspects = [];
    logger.info("compared state hashes", {
      raftIndex,
      equal: known.length,
      unknown: hashes.length - known.length,
    });
  }
}
