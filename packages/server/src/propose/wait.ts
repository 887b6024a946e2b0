// Tracks pending requests by ID. A waiter is registered before its proposal is sent and settled once: on
// apply, timeout or shutdown. A client disconnect does not end the wait, because the request may already be
// in the raft log.
//
// All waits have the same timeout, and joined waiters share the first waiter's deadline. Registration order
// is therefore deadline order, and one sweep replaces per-request timers.

import { ChurnMap } from "@kv/http/internal/runtime";
import type { RequestContext } from "../api/server-api.ts";

/**
 * A pending request. `V` is the request, kept so that the applier need not decode it, and `R` is the result.
 */
export interface Waiter<V, R> {
  readonly value: V;
  readonly startMs: number;
  resolve(result: R): void;
  reject(error: Error): void;
}

/** The first waiter for an ID, with those that joined it (null if none). */
export interface Waiters<V, R> extends Waiter<V, R> {
  readonly joined: readonly Waiter<V, R>[] | null;
}

/**
 * What is known about a proposal's way to the leader, which decides when it may be retried.
 *
 * - `new`: its first submission is still to come.
 * - `unsent`: it has not left this member, or is known to be lost. It can be submitted at any time.
 * - `in-order`: it is lost if a later sentinel or an entry of a later term is applied first.
 * - `out-of-order`: it is lost if an entry of a later term is applied first.
 * - `unknown`: nothing can prove that it is lost, so it is never retried.
 */
export type Delivery = "new" | "unsent" | "in-order" | "out-of-order" | "unknown";

interface Place<V, R> extends Waiter<V, R> {
  joined: Waiter<V, R>[] | null;
  delivery: Delivery;
  term: number;
  /** Whether `failOver` may reject it. */
  mayFailOver: boolean;
  readonly caller: RequestContext | null;
}

/** A request that may need to be proposed again. */
export interface Sent<V> {
  readonly id: number;
  readonly value: V;
  /** The caller, or null if it cannot disconnect. */
  readonly caller: RequestContext | null;
}

/** The pending requests of one member, by ID. */
export class Wait<V, R> {
  readonly #places = new ChurnMap<number, Place<V, R>>();
  #size = 0;
  #onEmpty: (() => void) | null = null;
  readonly #onReject: ((id: number, delivery: Delivery) => void) | undefined;

  /** `onReject` is called for each ID whose wait ends without its entry having been applied. */
  constructor(onReject?: (id: number, delivery: Delivery) => void) {
    this.#onReject = onReject;
  }

  /** Number of waiters, including joined ones. */
  get size(): number {
    return this.#size;
  }

  /**
   * Registers a waiter for `id`.
   *
   * @throws {Error} if `id` is already registered. IDs are unique by construction.
   */
  register(
    id: number,
    value: V,
    startMs: number,
    caller: RequestContext | null = null,
    mayFailOver = false,
  ): Promise<R> {
    if (this.#places.has(id)) throw new Error(`request id ${id.toString(16)} is already waited for`);
    this.#size++;
    return new Promise<R>((resolve, reject) => {
      this.#places.set(id, {
        value,
        startMs,
        resolve,
        reject,
        joined: null,
        delivery: "new",
        term: 0,
        mayFailOver,
        caller,
      });
    });
  }

  /**
   * Adds a waiter that runs its own request at the log position of `id`. It shares the first waiter's
   * deadline.
   *
   * @throws {Error} if `id` is not registered.
   */
  join(id: number, value: V, startMs: number): Promise<R> {
    const place = this.#places.get(id);
    if (place === undefined) throw new Error(`nobody waits for request id ${id.toString(16)}`);
    this.#size++;
    return new Promise<R>((resolve, reject) => {
      (place.joined ??= []).push({ value, startMs, resolve, reject });
    });
  }

  /** Restarts the timeout of `id`, which must not be shared. `startMs` is the current time. */
  restart(id: number, startMs: number): void {
    const place = this.#places.get(id);
    if (place === undefined) return;
    this.#places.delete(id);
    this.#places.set(id, { ...place, startMs });
  }

  has(id: number): boolean {
    return this.#places.has(id);
  }

  /** Records the delivery state of `id`. `term` is the term in which it was sent, in order or out of order. */
  setDelivery(id: number, delivery: Delivery, term = 0): void {
    const place = this.#places.get(id);
    if (place === undefined) return;
    place.delivery = delivery;
    place.term = term;
  }

  /** Call it before retrying `id`. If a copy was sent, it is lost but may be in a raft log, which rules out a failover. */
  markRetried(id: number): void {
    const place = this.#places.get(id);
    if (place !== undefined && place.delivery !== "unsent") place.mayFailOver = false;
  }

  /** Returns the requests whose delivery state matches, in registration order. */
  select(matches: (delivery: Delivery, term: number) => boolean): Sent<V>[] {
    const found = [];
    for (const [id, { value, delivery, term, caller }] of this.#places)
      if (matches(delivery, term)) found.push({ id, value, caller });
    return found;
  }

  /**
   * Removes and returns the waiters for `id`. Returns null if they were settled already or belong to another
   * process.
   */
  take(id: number): Waiters<V, R> | null {
    const place = this.#places.get(id);
    if (place === undefined) return null;
    this.#places.delete(id);
    this.#size -= place.joined === null ? 1 : 1 + place.joined.length;
    if (this.#size === 0) this.#onEmpty?.();
    return place;
  }

  /** Resolves when no waiter is left. Must be called at most once. */
  whenEmpty(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#size === 0) resolve();
      else this.#onEmpty = resolve;
    });
  }

  /** Rejects the waiters for `id`. */
  reject(id: number, errorOf: (waiter: Waiter<V, R>) => Error): void {
    const place = this.#places.get(id);
    if (place === undefined) return;
    this.take(id);
    this.#onReject?.(id, place.delivery);
    place.reject(errorOf(place));
    for (const waiter of place.joined ?? []) waiter.reject(errorOf(waiter));
  }

  /** Rejects all waiters registered at or before `startMs`, and those that joined them. */
  expire(startMs: number, errorOf: (waiter: Waiter<V, R>) => Error): void {
    for (const [id, place] of this.#places) {
      if (place.startMs > startMs) return;
      this.reject(id, errorOf);
    }
  }

  /** Like `expire`, for the waiters that may fail over and that have never been sent or are reads. */
  failOver(startMs: number, isRead: (value: V) => boolean, errorOf: () => Error): void {
    for (const [id, place] of this.#places) {
      if (place.startMs > startMs) return;
      const isUnsent = place.delivery === "new" || place.delivery === "unsent";
      if (place.mayFailOver && (isUnsent || isRead(place.value))) this.reject(id, errorOf);
    }
  }

  /** Rejects all waiters. */
  rejectAll(errorOf: (waiter: Waiter<V, R>) => Error): void {
    this.expire(Number.POSITIVE_INFINITY, errorOf);
  }
}
