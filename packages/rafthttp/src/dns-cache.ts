// Addresses of host names, asked of the system but not too often: each question occupies one of
// libuv's four threads until the name server answers, and fsync waits for the same threads.
// So questions are shared, answers kept for a while, and few run at a time.

import { lookup, type LookupAddress } from "node:dns";
import type { LookupFunction } from "node:net";
import { systemClock, type Clock } from "./clock.ts";

/** Half of libuv's threads stay free for the disk, whatever the name server does. */
const LOOKUP_LIMIT = 2;
/** Long enough for peers that are redialled ten times a second, short enough for one that moves. */
const ANSWER_AGE_LIMIT_MS = 10_000;
/** The same for a name at whose address nobody was reached: a container that starts again has another one at once. */
const DOUBTED_AGE_LIMIT_MS = 1_000;
const ANSWER_COUNT_LIMIT = 256;
/** Without an answer for so long a name is taken to be where it was: time is left to connect in the same attempt. */
const OLD_AFTER_MS = 500;

type Answered = (error: NodeJS.ErrnoException | null, addresses: readonly LookupAddress[]) => void;

/** Asks the system for all addresses of a name. */
export type SystemLookup = (hostname: string, answered: Answered) => void;

interface Answer {
  readonly addresses: readonly LookupAddress[];
  readonly sinceMs: number;
  readonly isDoubted: boolean;
}

/** Where host names lead, for who opens connections. */
export interface Hosts {
  /** As `dns.lookup`, for `net.connect`. */
  readonly lookup: LookupFunction;
  /** Nobody was reached where the name leads: it is soon looked up again. */
  doubt(hostname: string): void;
}

/**
 * Looks names up: at most two at a time, each name once at a time, failures not remembered. While no name server answers,
 * a name has the addresses that it had, so that members find each other again in an outage of the DNS.
 */
export class HostLookup implements Hosts {
  readonly #clock: Clock;
  readonly #system: SystemLookup;
  readonly #answers = new Map<string, Answer>();
  /** Who waits, by name. */
  readonly #waiting = new Map<string, Answered[]>();
  /** Names that are not being looked up yet. */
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
    const known = this.#answers.get(hostname);
    if (known !== undefined) this.#answers.set(hostname, { ...known, isDoubted: true });
  }

  #isFresh({ sinceMs, isDoubted }: Answer): boolean {
    return this.#clock.now() < sinceMs + (isDoubted ? DOUBTED_AGE_LIMIT_MS : ANSWER_AGE_LIMIT_MS);
  }

  #find(hostname: string, answered: Answered): void {
    const known = this.#answers.get(hostname);
    if (known !== undefined && this.#isFresh(known)) {
      process.nextTick(answered, null, known.addresses); // sockets expect their answer in a later turn
      return;
    }
    const told = known === undefined ? answered : this.#orOld(known.addresses, answered);
    const waiting = this.#waiting.get(hostname);
    if (waiting !== undefined) {
      waiting.push(told);
      return;
    }
    this.#waiting.set(hostname, [told]);
    this.#queue.push(hostname);
    this.#askNext();
  }

  /** Gives `old` to who waits for an answer that does not come. That a name is gone is an answer. */
  #orOld(old: readonly LookupAddress[], answered: Answered): Answered {
    let isTold = false;
    const tell: Answered = (error, addresses) => {
      if (isTold) return;
      isTold = true;
      cancel();
      answered(error, addresses);
    };
    const cancel = this.#clock.after(OLD_AFTER_MS, () => tell(null, old));
    return (error, addresses) => {
      if (error === null || error.code === "ENOTFOUND") tell(error, addresses);
      else tell(null, old);
    };
  }

  #askNext(): void {
    if (this.#runningCount >= LOOKUP_LIMIT) return;
    const hostname = this.#queue.shift();
    if (hostname === undefined) return;
    this.#runningCount++;
    this.#system(hostname, (error, addresses) => {
      this.#runningCount--;
      if (error === null) this.#remember(hostname, addresses);
      const waiting = this.#waiting.get(hostname) ?? [];
      this.#waiting.delete(hostname);
      this.#askNext();
      for (const answered of waiting) answered(error, addresses);
    });
  }

  #remember(hostname: string, addresses: readonly LookupAddress[]): void {
    if (this.#answers.size >= ANSWER_COUNT_LIMIT) this.#answers.clear();
    this.#answers.set(hostname, { addresses, sinceMs: this.#clock.now(), isDoubted: false });
  }
}

/**
 * The names of this process, as transports and questions to members find them: one, because libuv's threads are there once.
 * An answer is kept for 10 s, and beyond that serves whoever has waited half a second for a newer one.
 */
export const systemHosts: Hosts = new HostLookup(systemClock, (hostname, answered) => {
  lookup(hostname, { all: true }, (error, addresses) => answered(error, addresses ?? []));
});

function notFound(hostname: string): NodeJS.ErrnoException {
  return Object.assign(new Error(`${hostname} has no address of the wanted family`), { code: "ENOTFOUND" });
}
