// A DNS cache in front of the system resolver. Each lookup blocks one of libuv's four threads until the name
// server responds, and fsync needs the same threads. Lookups are therefore coalesced, cached and limited in
// concurrency.

import { lookup, type LookupAddress } from "node:dns";
import type { LookupFunction } from "node:net";
import { systemClock, type Clock } from "./clock.ts";

/** Leaves half of libuv's threads for disk I/O, even if the name server hangs. */
const LOOKUP_LIMIT = 2;
/**
 * The cache TTL: long enough for peers that are redialled ten times a second, short enough to follow a move.
 */
const TTL_MS = 10_000;
/** The TTL after a failed connection. A restarted container gets a new address immediately. */
const SUSPECT_TTL_MS = 1_000;
const CACHE_LIMIT = 256;
/**
 * How long to wait for a lookup before using the stale addresses. It leaves time to connect in the same dial.
 */
const STALE_FALLBACK_MS = 500;

type LookupCallback = (error: NodeJS.ErrnoException | null, addresses: readonly LookupAddress[]) => void;

/** Resolves all addresses of a host name with the system resolver. */
export type SystemLookup = (hostname: string, done: LookupCallback) => void;

interface CacheEntry {
  readonly addresses: readonly LookupAddress[];
  readonly sinceMs: number;
  readonly isSuspect: boolean;
}

/** A host name resolver for outgoing connections. */
export interface Hosts {
  /** A replacement for `dns.lookup`, to pass to `net.connect`. */
  readonly lookup: LookupFunction;
  /** Reports a failed connection to `hostname`, which shortens the TTL of its cached addresses. */
  doubt(hostname: string): void;
}

/**
 * A caching resolver. It runs at most two lookups at a time, one per name, and does not cache failures.
 * During a DNS outage it serves stale addresses, so that members can still reconnect.
 */
export class DnsCache implements Hosts {
  readonly #clock: Clock;
  readonly #system: SystemLookup;
  readonly #cache = new Map<string, CacheEntry>();
  /** Pending callbacks by host name. */
  readonly #waiting = new Map<string, LookupCallback[]>();
  /** Names whose lookup has not started yet. */
  readonly #queue: string[] = [];
  #runningCount = 0;

  constructor(clock: Clock, system: SystemLookup) {
    this.#clock = clock;
    this.#system = system;
  }

  readonly lookup: LookupFunction = (hostname, options, callback) => {
    this.#find(hostname, (error, all) => {
      const wanted = options.family === 4 || options.family === 6 ? options.family : null;
      const addresses = wanted === null ? all : all.filter(({ family }) => family === wanted);
      const first = addresses[0];
      if (error !== null || first === undefined) callback(error ?? notFound(hostname), "", 0);
      else if (options.all === true) callback(null, [...addresses]);
      else callback(null, first.address, first.family);
    });
  };

  doubt(hostname: string): void {
    const known = this.#cache.get(hostname);
    if (known !== undefined) this.#cache.set(hostname, { ...known, isSuspect: true });
  }

  #isFresh({ sinceMs, isSuspect }: CacheEntry): boolean {
    return this.#clock.now() < sinceMs + (isSuspect ? SUSPECT_TTL_MS : TTL_MS);
  }

  #find(hostname: string, done: LookupCallback): void {
    const known = this.#cache.get(hostname);
    if (known !== undefined && this.#isFresh(known)) {
      process.nextTick(done, null, known.addresses); // sockets expect an asynchronous callback
      return;
    }
    const waiter = known === undefined ? done : this.#withStaleFallback(known.addresses, done);
    const waiting = this.#waiting.get(hostname);
    if (waiting !== undefined) {
      waiting.push(waiter);
      return;
    }
    this.#waiting.set(hostname, [waiter]);
    this.#queue.push(hostname);
    this.#startNext();
  }

  /**
   * Wraps a callback to fall back to stale addresses if the lookup is slow or fails. ENOTFOUND is passed on.
   */
  #withStaleFallback(stale: readonly LookupAddress[], done: LookupCallback): LookupCallback {
    let isSettled = false;
    const settle: LookupCallback = (error, addresses) => {
      if (isSettled) return;
      isSettled = true;
      cancel();
      done(error, addresses);
    };
    const cancel = this.#clock.after(STALE_FALLBACK_MS, () => settle(null, stale));
    return (error, addresses) => {
      if (error === null || error.code === "ENOTFOUND") settle(error, addresses);
      else settle(null, stale);
    };
  }

  #startNext(): void {
    if (this.#runningCount >= LOOKUP_LIMIT) return;
    const hostname = this.#queue.shift();
    if (hostname === undefined) return;
    this.#runningCount++;
    this.#system(hostname, (error, addresses) => {
      this.#runningCount--;
      if (error === null) this.#remember(hostname, addresses);
      const waiting = this.#waiting.get(hostname) ?? [];
      this.#waiting.delete(hostname);
      this.#startNext();
      for (const done of waiting) done(error, addresses);
    });
  }

  #remember(hostname: string, addresses: readonly LookupAddress[]): void {
    if (this.#cache.size >= CACHE_LIMIT) this.#cache.clear();
    this.#cache.set(hostname, { addresses, sinceMs: this.#clock.now(), isSuspect: false });
  }
}

/**
 * The process-wide DNS cache, shared because libuv has one thread pool. It caches a result for 10 s. After
 * that, it serves the stale result if a new lookup takes more than 500 ms.
 */
export const systemHosts: Hosts = new DnsCache(systemClock, (hostname, done) => {
  lookup(hostname, { all: true }, (error, addresses) => done(error, addresses ?? []));
});

function notFound(hostname: string): NodeJS.ErrnoException {
  return Object.assign(new Error(`${hostname} has no address of the wanted family`), { code: "ENOTFOUND" });
}
