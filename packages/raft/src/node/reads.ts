// Linearizable reads using ReadIndex (Raft paper §8). Reads from one iteration share a request. The core
// never retries, so an unanswered request is resent with a new context.

import type { RaftError } from "../errors.ts";
import type { RawNode } from "../raw-node.ts";
import type { ReadState } from "../read-only.ts";
import { NONE } from "../types.ts";
import type { Waiter } from "./waiter.ts";

const encoder = new TextEncoder();
const decoder = new TextDecoder();

interface ReadRequest {
  /** The request context, unique across restarts of this node. */
  name: string;
  readonly waiters: Waiter<number>[];
  waitedTicks: number;
  /** The read index, once the leader has confirmed it. */
  index: number | null;
}

/** Tracks reads that are waiting for a read index or for the state machine to reach it. */
export class Reads {
  readonly #retryTicks: number;
  readonly #incarnation: number;
  #requestCount = 0;
  #next: Waiter<number>[] = [];
  #shared: { readonly waiter: Waiter<number>; readonly timeoutMs: number } | null = null;
  #requests: ReadRequest[] = [];

  /**
   * @param incarnation a random number that distinguishes this run of the node from earlier ones.
   * @param retryTicks ticks to wait for a response before retrying.
   */
  constructor(incarnation: number, retryTicks: number) {
    this.#incarnation = incarnation;
    this.#retryTicks = retryTicks;
  }

  /** `sharedTimeoutMs` lets later reads of this iteration with the same timeout use the waiter too. */
  add(waiter: Waiter<number>, sharedTimeoutMs: number | null = null): void {
    this.#next.push(waiter);
    if (sharedTimeoutMs !== null) this.#shared = { waiter, timeoutMs: sharedTimeoutMs };
  }

  /** Returns the result of a read whose request has not been sent yet, which saves a timer, or null if there is none. */
  share(timeoutMs: number): Promise<number> | null {
    const shared = this.#shared;
    return shared?.timeoutMs === timeoutMs && !shared.waiter.isSettled ? shared.waiter.promise : null;
  }

  /** Sends one request for the queued reads, if there is a leader. */
  flush(raft: RawNode): void {
    this.#shared = null;
    if (this.#next.length === 0 || raft.lead === NONE) return;
    const request: ReadRequest = { name: "", waiters: this.#next, waitedTicks: 0, index: null };
    this.#next = [];
    this.#requests.push(request);
    this.#sendRequest(raft, request);
  }

  /**
   * Retries unanswered requests. Also prunes timed-out reads, which would pile up while there is no leader.
   */
  tick(raft: RawNode, tickCount: number): void {
    if (this.#next.length > 0) this.#next = this.#next.filter((waiter) => !waiter.isSettled);
    for (const request of this.#requests) {
      if (request.index !== null) continue;
      request.waitedTicks += tickCount;
      if (request.waitedTicks >= this.#retryTicks && raft.lead !== NONE) this.#sendRequest(raft, request);
    }
  }

  /** Records the read indexes from a Ready. */
  onReadStates(states: readonly ReadState[]): void {
    for (const { index, context } of states) {
      const name = decoder.decode(context);
      const request = this.#requests.find((one) => one.name === name);
      if (request !== undefined) request.index = index;
    }
  }

  /** Resolves the reads whose index has been applied. */
  settle(applied: number): void {
    if (this.#requests.length === 0) return;
    this.#requests = this.#requests.filter((request) => {
      if (request.waiters.every((waiter) => waiter.isSettled)) return false;
      if (request.index === null || request.index > applied) return true;
      for (const waiter of request.waiters) waiter.resolve(request.index);
      return false;
    });
  }

  rejectAll(error: RaftError): void {
    for (const waiter of this.#next) waiter.reject(error);
    for (const { waiters } of this.#requests) for (const waiter of waiters) waiter.reject(error);
    this.#next = [];
    this.#requests = [];
  }

  #sendRequest(raft: RawNode, request: ReadRequest): void {
    request.name = `${this.#incarnation}/${++this.#requestCount}`;
    request.waitedTicks = 0;
    raft.readIndex(encoder.encode(request.name));
  }
}
