// Checks Raft's safety properties (Raft paper, figure 3) whenever a node writes, sends, commits or applies.
//
// Logs are compared by digest. The digest at (index, term) covers that entry and all earlier ones.

import { MessageType, type Message } from "../message.ts";
import type { SaveBatch } from "../node/index.ts";
import { Role, type ConfState, type Entry, type NodeId } from "../types.ts";
import type { DiskImage } from "./disk-image.ts";
import type { World } from "./world.ts";

/** Upper bound on simulated terms, which lets (index, term) be packed into one number. */
const TERM_LIMIT = 2 ** 20;

/** A member whose disk the checker inspects. */
export interface Observed {
  readonly id: NodeId;
  /** The member's durable state. */
  readonly image: DiskImage;
}

/** A committed entry that a new leader must have. Checked when the leader writes its first entry. */
interface Claim {
  readonly term: number;
  readonly firstOwn: number;
  readonly committed: { readonly index: number; readonly term: number };
}

// Terms and digests, by index, of the log that a node has passed to its disk.
interface WrittenLog {
  base: number;
  readonly terms: number[];
  readonly digests: number[];
}

/** Observes all members across restarts and reports the first violation. */
export class Invariants {
  readonly #world: World;
  readonly #images = new Map<NodeId, DiskImage>();
  readonly #newcomers = new Map<NodeId, DiskImage["has"]>();
  readonly #logs = new Map<NodeId, WrittenLog>();
  readonly #digests = new Map<number, number>();
  readonly #leaders = new Map<number, NodeId>();
  readonly #claims = new Map<NodeId, Claim>();
  readonly #votes = new Map<string, NodeId>();
  readonly #applied = new Map<number, number>();
  readonly #configurations = new Map<number, string>();
  readonly #bootstrapCount: number;
  #commit: { readonly index: number; readonly term: number };

  /** @param bootstrapCount the number of committed entries that every member starts with. */
  constructor(world: World, bootstrapCount: number) {
    this.#world = world;
    this.#bootstrapCount = bootstrapCount;
    this.#commit = { index: bootstrapCount, term: 1 };
  }

  /** The highest index known to be committed. */
  get commitIndex(): number {
    return this.#commit.index;
  }

  watch({ id, image }: Observed): void {
    this.#images.set(id, image);
    this.#logs.set(id, { base: 0, terms: [1], digests: [0] });
  }

  /** Registers an unchecked member. `has` reports whether its disk holds one of the cluster's entries. */
  watchNewcomer(id: NodeId, has: DiskImage["has"]): void {
    this.#images.delete(id);
    this.#newcomers.set(id, has);
  }

  /** Resets a member's log to its durable state after a crash. */
  reopened(id: NodeId, image: DiskImage): void {
    this.#claims.delete(id);
    const { index, term } = image.snapshot.meta;
    const log = this.#startLog(id, index, term);
    for (let at = index + 1; at <= image.lastIndex; at++) {
      const entryTerm = image.term(at) ?? 0;
      log.terms.push(entryTerm);
      log.digests.push(this.#digests.get(keyOf(at, entryTerm)) ?? 0);
    }
  }

  /** Checks log matching: entries with the same index and term have identical prefixes. */
  saved(id: NodeId, { snapshot, entries }: SaveBatch): void {
    if (snapshot !== null) this.#startLog(id, snapshot.meta.index, snapshot.meta.term);
    const log = this.#logs.get(id);
    const first = entries[0];
    if (log === undefined || first === undefined) return;
    const count = first.index - log.base;
    log.terms.length = Math.min(log.terms.length, count);
    log.digests.length = log.terms.length;
    for (const entry of entries) {
      const digest = digestOf(entry, log.digests.at(-1) ?? 0);
      const place = keyOf(entry.index, entry.term);
      const known = this.#digests.get(place);
      if (known === undefined) this.#digests.set(place, digest);
      else if (known !== digest) {
        this.#world.violate(
          "log-matching",
          `${id} has a different log up to ${entry.index} of term ${entry.term}`,
        );
      }
      log.terms.push(entry.term);
      log.digests.push(digest);
    }
    this.#checkClaim(id, log);
  }

  /** Checks election safety: a term has at most one leader. */
  elected(id: NodeId, term: number): void {
    const other = this.#leaders.get(term);
    if (other !== undefined && other !== id) {
      this.#world.violate("election-safety", `${other} and ${id} lead in term ${term}`);
    }
    this.#leaders.set(term, id);
  }

  /** Checks election safety and the length of the new leader's log. Its contents are checked once written. */
  leads(id: NodeId, term: number, lastIndex: number): void {
    this.elected(id, term);
    const committed = this.#commit;
    if (term <= committed.term) return;
    if (lastIndex < committed.index) this.#lacks(id, term, committed.index);
    this.#claims.set(id, { term, firstOwn: lastIndex + 1, committed });
  }

  /**
   * Checks leader completeness once the leader writes its first entry. Before that, a slow disk may still
   * hold entries that the in-memory log has replaced.
   */
  #checkClaim(id: NodeId, log: WrittenLog): void {
    const claim = this.#claims.get(id);
    if (claim === undefined || log.terms[claim.firstOwn - log.base] !== claim.term) return;
    this.#claims.delete(id);
    const { index, term } = claim.committed;
    if (index >= log.base && log.terms[index - log.base] !== term) this.#lacks(id, claim.term, index);
  }

  #lacks(id: NodeId, term: number, index: number): void {
    this.#world.violate(
      "leader-completeness",
      `${id} leads in term ${term} without committed entry ${index}`,
    );
  }

  /** Whether the member was elected in `term` or later. */
  hasLedSince(id: NodeId, term: number): boolean {
    return [...this.#leaders].some(([ledTerm, leader]) => leader === id && ledTerm >= term);
  }

  /** Checks that a response acknowledges only durable state, and that a member votes once per term. */
  sent(id: NodeId, message: Message): void {
    const { type, term, to, index, reject } = message;
    const image = this.#images.get(id);
    if (image === undefined || (type !== MessageType.VoteResp && type !== MessageType.AppResp)) return;
    const { hardState } = image;
    const early = (what: string): void =>
      this.#world.violate("durable-before-sent", `${id} promises ${what} to ${to} before it is durable`);
    if (hardState.term < term) early(`term ${term}`);
    if (reject || hardState.term > term) return;
    if (type === MessageType.AppResp) {
      if (image.lastIndex < index) early(`entry ${index}`);
      return;
    }
    if (hardState.vote !== to) early(`its vote in term ${term}`);
    const earlier = this.#votes.get(`${id}/${term}`);
    if (earlier !== undefined && earlier !== to) {
      this.#world.violate("one-vote", `${id} votes for ${earlier} and ${to} in term ${term}`);
    }
    this.#votes.set(`${id}/${term}`, to);
  }

  /** Checks that a committed entry is durable on a quorum, and that a leader committed it first. */
  committed(id: NodeId, commit: number, role: Role, term: number, confState: ConfState): void {
    if (commit <= this.#commit.index) return;
    if (role !== Role.Leader) {
      this.#world.violate("commit-evidence", `${id} commits ${commit}, which no leader has committed`);
      return;
    }
    const { voters, votersOutgoing } = confState;
    if (!this.#isStored(voters, commit, term) || !this.#isStored(votersOutgoing, commit, term)) {
      this.#world.violate("commit-evidence", `${id} commits ${commit}, which no quorum has on disk`);
    }
    if (!this.#images.get(id)?.has(commit, term)) this.#world.coverage.count("commitWithoutLeaderDisk");
    this.#commit = { index: commit, term };
  }

  /** Checks state machine safety: members apply only committed entries, and the same entry at each index. */
  applied(id: NodeId, entry: Entry): void {
    const { index } = entry;
    if (index > this.#commit.index) {
      this.#world.violate("state-machine-safety", `${id} applies ${index}, which is not committed`);
    }
    const digest = digestOf(entry, 0);
    const known = this.#applied.get(index);
    if (known === undefined) this.#applied.set(index, digest);
    else if (known !== digest) {
      this.#world.violate("state-machine-safety", `${id} applies a different entry at ${index}`);
    }
  }

  /**
   * Checks that all members have the same configuration at an index, once the bootstrap entries are applied.
   */
  configured(id: NodeId, index: number, confState: ConfState): void {
    if (index < this.#bootstrapCount) return;
    const text = JSON.stringify(confState);
    const known = this.#configurations.get(index);
    if (known === undefined) this.#configurations.set(index, text);
    else if (known !== text) {
      this.#world.violate("configuration", `${id} has ${text} at ${index}, others ${known}`);
    }
  }

  #startLog(id: NodeId, index: number, term: number): WrittenLog {
    const digest = index === 0 ? 0 : (this.#digests.get(keyOf(index, term)) ?? null);
    if (digest === null) {
      this.#world.violate(
        "log-matching",
        `${id} has a snapshot at ${index} of term ${term}, which matches no log`,
      );
    }
    const log: WrittenLog = { base: index, terms: [term], digests: [digest ?? 0] };
    this.#logs.set(id, log);
    return log;
  }

  #isStored(voters: readonly NodeId[], index: number, term: number): boolean {
    if (voters.length === 0) return true;
    const isOn = (voter: NodeId): boolean | undefined =>
      this.#images.get(voter)?.has(index, term) ?? this.#newcomers.get(voter)?.(index, term);
    const count = voters.filter(isOn).length;
    return count > voters.length / 2;
  }
}

function keyOf(index: number, term: number): number {
  return index * TERM_LIMIT + term;
}

function digestOf(entry: Entry, previous: number): number {
  let hash = Math.imul(previous ^ entry.term, 0x0100_0193) ^ (entry.type + 1);
  const { data } = entry;
  if (data !== null) for (let i = 0; i < data.length; i++) hash = Math.imul(hash ^ data[i]!, 0x0100_0193);
  return Math.imul(hash ^ (hash >>> 15), 0x85eb_ca6b) >>> 0;
}
