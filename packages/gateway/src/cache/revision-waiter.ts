// Who waits until the mirror has come to a revision: writers for their event, others for any news. Hot path.

import { ErrorCode, EtcdError, type StoreEvent } from "@kv/store";

/** Events kept for writers whose answer is slower than the watch; more are looked through for old ones. */
const KEPT_EVENTS = 1_024;

const SWEEP_INTERVAL_MS = 500;

interface Waiting<T> {
  readonly sinceMs: number;
  readonly resolve: (value: T) => void;
  readonly reject: (error: Error) => void;
}

/** A write that is on its way. */
export interface Flight {
  /** The mirror's revision when it began: its own will be a later one. */
  readonly revision: number;
}

/** How far a mirror has come. */
export class Progress {
  /** The last revision that was applied. */
  revision = 0;
  /** Called when a change is known to be in etcd, and has not come although it was waited for from `sinceMs` on. */
  onLost: (sinceMs: number) => void = () => undefined;
  readonly #timeoutMs: number;
  readonly #flights = new Set<Flight>();
  readonly #events = new Map<number, StoreEvent | null>();
  readonly #writers = new Map<number, Waiting<StoreEvent>>();
  #curious: Waiting<void>[] = [];
  readonly #sweeps: NodeJS.Timeout;

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    this.#sweeps = setInterval(() => this.#sweep(), SWEEP_INTERVAL_MS);
    this.#sweeps.unref();
  }

  /** To be called before a write is sent, and `landed` when it has been answered or given up. */
  takeOff(): Flight {
    const flight = { revision: this.revision };
    this.#flights.add(flight);
    return flight;
  }

  landed(flight: Flight): void {
    this.#flights.delete(flight);
    if (this.#flights.size === 0) this.#events.clear();
  }

  /** A revision was applied; null: it means nothing to clients. */
  reach(revision: number, event: StoreEvent | null): void {
    this.revision = revision;
    if (this.#flights.size > 0) this.#keep(revision, event);
    const writer = this.#writers.get(revision);
    if (writer !== undefined) {
      this.#writers.delete(revision);
      answer(writer, event);
    }
    if (this.#curious.length === 0) return;
    const curious = this.#curious;
    this.#curious = [];
    for (const one of curious) one.resolve();
  }

  /** Everything was replaced by a picture of a later revision: what has led there is not known. */
  jump(revision: number): void {
    for (const [at, writer] of this.#writers) {
      if (at > revision) continue;
      this.#writers.delete(at);
      answer(writer, null);
    }
    this.reach(revision, null);
  }

  /**
   * What happened at the revision of a write that has succeeded.
   *
   * @throws {EtcdError} 300 when this gateway does not learn it in time.
   */
  eventAt(revision: number): StoreEvent | Promise<StoreEvent> {
    const known = this.#events.get(revision);
    if (known !== undefined && known !== null) return known;
    if (revision <= this.revision) {
      const [oldest] = this.#flights;
      if (oldest !== undefined && revision <= oldest.revision) this.onLost(performance.now()); // etcd has gone back
      throw unknownEvent();
    }
    return new Promise((resolve, reject) => {
      this.#writers.set(revision, { sinceMs: performance.now(), resolve, reject });
    });
  }

  /**
   * Resolves when something has happened after `revision`.
   *
   * @throws {EtcdError} 300 when nothing does for long.
   */
  after(revision: number): Promise<void> {
    if (this.revision > revision) return Promise.resolve();
    return new Promise((resolve, reject) => {
      this.#curious.push({ sinceMs: performance.now(), resolve, reject });
    });
  }

  /** Refuses who waits. */
  stop(): void {
    clearInterval(this.#sweeps);
    const error = raftError("etcdserver: server stopped");
    for (const one of [...this.#writers.values(), ...this.#curious]) one.reject(error);
    this.#writers.clear();
    this.#curious = [];
  }

  #keep(revision: number, event: StoreEvent | null): void {
    this.#events.set(revision, event);
    if (this.#events.size % KEPT_EVENTS !== 0) return;
    const [oldest] = this.#flights;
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
      this.onLost(writer.sinceMs);
    }
    while (this.#curious[0] !== undefined && this.#curious[0].sinceMs <= before) {
      this.onLost(this.#curious[0].sinceMs);
      this.#curious.shift()?.reject(raftError("etcdserver: request timed out: etcd tells of no changes"));
    }
  }
}

function answer(writer: Waiting<StoreEvent>, event: StoreEvent | null): void {
  if (event === null) writer.reject(unknownEvent());
  else writer.resolve(event);
}

function unknownEvent(): EtcdError {
  return raftError(
    "etcdserver: the write was carried out, but this gateway has not learned what it replaced",
  );
}

export function raftError(cause: string): EtcdError {
  return new EtcdError(ErrorCode.RaftInternal, cause, 0);
}
