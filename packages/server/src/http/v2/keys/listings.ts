// Serializes large directories one slice per event-loop iteration, round-robin, so that a million keys do not
// block other requests. Readers of the same directory at the same index share one body. The body is cached
// until the next write, unless it exceeds 16 MiB or contains a TTL.

import { scheduler } from "@kv/http/internal/runtime";
import type { Listing } from "@kv/store";
import { ResponseCache } from "./response-cache.ts";
import { ListingPrinter } from "./listing-printer.ts";

/** Maximum listings in progress. Others wait, which bounds the memory of partial output. */
const ACTIVE_JOBS_MAX = 4;

/**
 * A job whose output exceeds this size pauses until it is the oldest such job, so that only one large body
 * grows at a time.
 */
const LARGE_JOB_BYTES = 4 * 1024 * 1024;

/** The options of a listing request. */
export interface ListingRequest {
  readonly recursive: boolean;
  readonly sorted: boolean;
  /** Aborted when the client disconnects. */
  readonly signal: AbortSignal;
}

type Body = readonly Uint8Array[];

interface Kept {
  readonly index: number;
  readonly chunks: Body;
  readonly sizeBytes: number;
}

/** A listing that is in progress or queued. */
interface Job {
  readonly key: string;
  readonly listing: Listing;
  readonly printer: ListingPrinter;
  readonly slices: Generator<void, void, void>;
  readonly body: PromiseWithResolvers<Body>;
  /** Whether all nodes were visited. Large values may still need quoting. */
  isWalked: boolean;
  /** Number of requests waiting for the body. */
  readerCount: number;
}

/** Schedules and caches the serialization of listings. */
export class Listings {
  readonly #defer: (callback: () => void) => void;
  readonly #kept = new ResponseCache<Kept>();
  /** Jobs in arrival order. The first few run round-robin. */
  #jobs: Job[] = [];
  #cursor = 0;
  #isDeferred = false;

  /** `defer` must run its callback in the next event-loop iteration. */
  constructor(defer: (callback: () => void) => void = (callback) => scheduler.defer(callback)) {
    this.#defer = defer;
  }

  /**
   * Returns the body of a listing as chunks that must not be modified. Takes ownership of `listing`. The
   * result is empty if all readers have disconnected.
   */
  body(listing: Listing, request: ListingRequest): Body | Promise<Body> {
    const { index, path } = listing;
    const key = `${request.recursive ? "r" : ""}${request.sorted ? "s" : ""}${path}`;
    const kept = this.#kept.find(key);
    if (kept?.index === index) {
      listing.close();
      return kept.chunks;
    }
    // A job that has already serialized a TTL cannot be shared, because that TTL may be stale.
    const shared = this.#jobs.find(
      (job) => job.key === key && job.listing.index === index && !job.printer.hasTtl,
    );
    if (shared === undefined) return this.#wait(this.#begin(key, listing), request);
    listing.close();
    return this.#wait(shared, request);
  }

  #begin(key: string, listing: Listing): Job {
    const printer = new ListingPrinter(listing.path);
    const slices = listing.slices(printer);
    const body = Promise.withResolvers<Body>();
    const job = { key, listing, printer, slices, body, isWalked: false, readerCount: 0 };
    this.#jobs.push(job);
    this.#resume();
    return job;
  }

  /** Adds a reader to a job. The job is cancelled when its last reader disconnects. */
  #wait(job: Job, { signal }: ListingRequest): Promise<Body> {
    const leave = (): void => {
      if (--job.readerCount === 0) this.#drop(job);
    };
    job.readerCount++;
    if (signal.aborted) leave();
    else signal.addEventListener("abort", leave, { once: true });
    return job.body.promise.finally(() => signal.removeEventListener("abort", leave));
  }

  #drop(job: Job): void {
    this.#remove(job);
    job.listing.close();
    job.body.resolve([]);
  }

  #resume(): void {
    if (this.#isDeferred || this.#jobs.length === 0) return;
    this.#isDeferred = true;
    this.#defer(() => {
      this.#isDeferred = false;
      this.#step();
      this.#resume();
    });
  }

  /** Runs one slice of the next job. */
  #step(): void {
    this.#cursor = (this.#cursor + 1) % Math.min(ACTIVE_JOBS_MAX, Math.max(this.#jobs.length, 1));
    const next = this.#jobs[this.#cursor];
    const job = next !== undefined && isLarge(next) ? this.#jobs.find(isLarge) : next;
    if (job === undefined) return;
    try {
      if (job.printer.quote()) return;
      if (!job.isWalked && job.slices.next().done === true) job.isWalked = true;
      if (job.isWalked && !job.printer.isQuoting) this.#finish(job);
      else job.printer.cut();
    } catch (error) {
      this.#remove(job);
      job.body.reject(error);
    }
  }

  #finish(job: Job): void {
    const { key, listing, printer, body } = job;
    this.#remove(job);
    const { chunks, sizeBytes } = printer.finish();
    if (!printer.hasTtl) this.#kept.keep(key, { index: listing.index, chunks, sizeBytes });
    body.resolve(chunks);
  }

  #remove(job: Job): void {
    this.#jobs = this.#jobs.filter((other) => other !== job);
  }
}

function isLarge({ printer }: Job): boolean {
  return printer.sizeBytes > LARGE_JOB_BYTES;
}
