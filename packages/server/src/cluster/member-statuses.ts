// Asks all members how they are, over their peer URLs: these always work between members, and have their certificates.

import type { NodeId } from "@kv/raft";
import { fetchStatus, type AskOptions } from "@kv/rafthttp";
import type { Clock } from "../clock.ts";
import type { Logger } from "../logger.ts";
import type { Member, MemberAnswer } from "../server-api.ts";
import { memberStatus, parseMemberStatus, type StatusSource } from "./member-status.ts";

/** A member that takes longer is as good as away. */
const TIMEOUT_MS = 1_000;
/** However many pages ask, the members are asked this often. */
const ROUND_MS = 1_000;

const NO_ANSWER: MemberAnswer = { isReachable: false, status: null };

type OwnMember = StatusSource & { readonly clusterId: NodeId; members(): readonly Member[] };

export interface MemberStatusesDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly tls: AskOptions["tls"];
}

/** The last round of answers, asked for again when it is old. */
export class MemberStatuses {
  readonly #server: OwnMember;
  readonly #deps: MemberStatusesDeps;
  #startedAtMs = Number.NEGATIVE_INFINITY;
  #round: Promise<ReadonlyMap<NodeId, MemberAnswer>> = Promise.resolve(new Map());

  constructor(server: OwnMember, deps: MemberStatusesDeps) {
    this.#server = server;
    this.#deps = deps;
  }

  /** By member id; never rejects. */
  ask(): Promise<ReadonlyMap<NodeId, MemberAnswer>> {
    const nowMs = this.#deps.clock.now();
    if (nowMs - this.#startedAtMs < ROUND_MS) return this.#round;
    this.#startedAtMs = nowMs;
    this.#round = this.#askAll();
    return this.#round;
  }

  async #askAll(): Promise<ReadonlyMap<NodeId, MemberAnswer>> {
    const answers = this.#server
      .members()
      .map(async (member) => [member.id, await this.#answerOf(member)] as const);
    return new Map(await Promise.all(answers));
  }

  async #answerOf(member: Member): Promise<MemberAnswer> {
    if (member.id === this.#server.id) {
      return { isReachable: true, status: memberStatus(this.#server, this.#deps.clock.unixMs()) };
    }
    // One that has begun a cluster of its own is of no use to this one.
    const ask = { timeoutMs: TIMEOUT_MS, tls: this.#deps.tls ?? null, clusterId: this.#server.clusterId };
    try {
      const text = await Promise.any(member.peerUrls.map((url) => fetchStatus(url, ask)));
      return { isReachable: true, status: text === null ? null : parseMemberStatus(text) };
    } catch (error) {
      this.#deps.logger.debug("a member does not tell how it is", {
        member: member.id,
        reason: String(error),
      });
      return NO_ANSWER;
    }
  }
}
