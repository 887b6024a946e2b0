// Lets requests wait for the mirror to reach a revision. Writers wait for their own event, and retries wait
// for any change.

import { ErrorCode, EtcdError, type StoreEvent } from "@kv/store";

/**
 * Events are kept for writers whose response arrives after the watch event. Old ones are pruned at multiples
 * of this count.
 */
const KEPT_EVENTS = 1_024;

const SWEEP_INTERVAL_MS = 500;

interface Waiter<T> {
  readonly sinceMs: number;
  readonly resolve: (value: T) => void;
  readonly reject: (error: Error) => void;
}

/** A write in flight. */
export interface InflightRequest {
  /** The mirror's revision when the write began. The write's own revision will be higher. */
  readonly revision: number;
}

/** Tracks the mirror's revision and wakes waiters. */
export class RevisionWaiter {
  /** The last applied revision. */
  revision = 0;
  /** The highest revision that a writer has waited for since the last load. */
  writtenRevision = 0;
  /** Called if a change known to be in etcd has not arrived after a wait that began at `sinceMs`. */
  onMissingEvent: (sinceMs: number) => void = () => undefined;
  readonly #timeoutMs: number;
  readonly #inflight = new Set<InflightRequest>();
  readonly #events = new Map<number, StoreEvent | null>();
  readonly #writers = new Map<number, Waiter<StoreEvent>>();
  #changeWaiters: Waiter<void>[] = [];
  readonly #sweeps: NodeJS.Timeout;

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    this.#sweeps = setInterval(() => this.#sweep(), SWEEP_INTERVAL_MS);
    this.#sweeps.unref();
  }

  /** Registers a write before it is sent. Call `endWrite` when it completes or fails. */
  beginWrite(): InflightRequest {
    const inflight = { revision: this.revision };
    this.#inflight.add(inflight);
    return inflight;
  }

  endWrite(inflight: InflightRequest): void {
    this.#inflight.delete(inflight);
    if (this.#inflight.size === 0) this.#events.clear();
  }

  /** Records an applied revision. `event` is null if the revision produced no v2 event. */
  reach(revision: number, event: StoreEvent | null): void {
    this.revision = revision;
    if (this.#inflight.size > 0) this.#keep(revision, event);
    const writer = this.#writers.get(revision);
    if (writer !== undefined) {
      this.#writers.delete(revision);
      settle(writer, event);
    }
    if (this.#changeWaiters.length === 0) return;
    const changeWaiters = this.#changeWaiters;
    this.#changeWaiters = [];
    for (const one of changeWaiters) one.resolve();
  }

  /** Records that the mirror adopted a snapshot. The events up to `revision` are unknown. */
  jump(revision: number): void {
    this.writtenRevision = 0;
    for (const [at, writer] of this.#writers) {
      if (at > revision) continue;
      this.#writers.delete(at);
      settle(writer, null);
    }
    this.reach(revision, null);
  }

  /**
   * Returns the event of a committed write.
   *
   * @throws {EtcdError} 300 if the event does not arrive in time
   */
  eventAt(revision: number): StoreEvent | Promise<StoreEvent> {
    const known = this.#events.get(revision);
    if (known !== undefined && known !== null) return known;
    if (revision <= this.revision) {
      const [oldest] = this.#inflight;
      // etcd was restored
      if (oldest !== undefined && revision <= oldest.revision) this.onMissingEvent(performance.now());
      throw unknownEvent();
    }
    this.writtenRevision = Math.max(this.writtenRevision, revision);
    return new Promise((resolve, reject) => {
      this.#writers.set(revision, { sinceMs: performance.now(), resolve, reject });
    });
  }

  /**
   * Resolves once the mirror has advanced past `revision`.
   *
   * @throws {EtcdError} 300 on timeout
   */
  after(revision: number): Promise<void> {
    if (this.revision > revision) return Promise.resolve();
    return new Promise((resolve, reject) => {
      this.#changeWaiters.push({ sinceMs: performance.now(), resolve, reject });
    });
  }

  /** Rejects all waiters. */
  stop(): void {
    clearInterval(this.#sweeps);
    const error = raftError("etcdserver: server stopped");
    for (const one of [...this.#writers.values(), ...this.#changeWaiters]) one.reject(error);
    this.#writers.clear();
    this.#changeWaiters = [];
  }

  #keep(revision: number, event: StoreEvent | null): void {
    this.#events.set(revision, event);
    if (this.#events.size % KEPT_EVENTS !== 0) return;
    const [oldest] = this.#inflight;
    for (const at of this.#events.keys()) {
      if (oldest === undefined || at > oldest.revision) return;
      this.#events.delete(at);
    }
  }

  #sweep(): void {
    const before = performance.now() - this.#timeoutMs;
    for (const [revision, writer] of this.#writers) {
      if (writer.sinceMs > before) break;
      this.#writers.delete(revision);
      writer.reject(unknownEvent());
      this.onMissingEvent(writer.sinceMs);
    }
    while (this.#changeWaiters[0] !== undefined && this.#changeWaiters[0].sinceMs <= before) {
      this.onMissingEvent(this.#changeWaiters[0].sinceMs);
      this.#changeWaiters
        .shift()
        ?.reject(raftError("etcdserver: request timed out waiting for the etcd watch"));
    }
  }
}

function settle(writer: Waiter<StoreEvent>, event: StoreEvent | null): void {
  if (event === null) writer.reject(unknownEvent());
  else writer.resolve(event);
}

function unknownEvent(): EtcdError {
  return raftError("etcdserver: the write was applied, but the gateway did not receive its event");
}

export function raftError(cause: string): EtcdError {
  return new EtcdError(ErrorCode.RaftInternal, cause, 0);
}
