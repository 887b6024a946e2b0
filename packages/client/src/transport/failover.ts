// Finds out that an endpoint hangs long before a request to it times out: a process that is frozen or swapped out,
// a host that is gone without a word, a member that waits for a leader or is still starting.
//
//   no answer within `patienceMs`, and none to anybody else meanwhile
//        └─► ask the endpoint whether it is well, and a moment later the others
//              ├─ it is: that request takes long, nothing else changes
//              ├─ another one is: it is asked from now on, and gets what can be moved
//              └─ nobody is: ask again, for as long as an election may take
//
// Until that is known nothing is sent that needs a leader. A write that has not been sent can still go anywhere;
// one that hangs cannot, because it may be carried out later. So the first write of a client waits for the same question:
// a program that starts, writes once and ends has no second one to learn from.

import { pause } from "./clock.ts";
import type { Clock } from "./clock.ts";
import type { Endpoints } from "./endpoints.ts";
import { backoffMs } from "./retry.ts";
import { relay } from "./relay.ts";

/** One request on its way to an endpoint. */
export interface Flight {
  readonly endpoint: string;
  /** It goes through consensus; others are answered by a member on its own. */
  readonly needsLeader: boolean;
  /** Waits for an event, which may take for ever. */
  readonly isLongPoll: boolean;
  /** Its own limit; 0: none. */
  readonly timeoutMs: number;
  /** The endpoint hangs: to be ended here and sent elsewhere, if that is safe. */
  readonly leave: () => void;
}

/** What has come of asking all endpoints. */
export interface Findings {
  /** The first that is well. */
  readonly well: string | null;
  /** Who else has answered until then. */
  readonly leaderless: readonly string[];
}

/** What a {@link Liveness} needs. */
export interface LivenessOptions {
  readonly endpoints: Endpoints;
  readonly clock: Clock;
  /** Uniform in [0, 1). */
  readonly random: () => number;
  /** How long an endpoint may be silent while it owes answers. 0: for ever, and nothing here does anything. */
  readonly patienceMs: number;
  /** The status that an endpoint answers a GET with; rejects without an answer. */
  readonly ask: (endpoint: string, path: string, signal: AbortSignal) => Promise<number>;
  /** Resolves when the HTTP library is loaded. */
  readonly transport: () => Promise<unknown>;
  /** Aborted when the client is closed. */
  readonly closed: AbortSignal;
}

/** The patience is counted in steps, so that a standstill of this process is not taken for one of the server. */
const STEPS = 5;
/** After a false alarm the patience grows up to this, so that a slow cluster is not asked all the time. */
const MAX_STEPS = 4 * STEPS;
/** Of a question, in the first round; grows with each. */
const ANSWER_WITHIN_MS = 500;
/** Of the question before the first write, which also has to connect. */
const FIRST_ANSWER_WITHIN_MS = 1_000;
/** An election takes one or two seconds. When nobody is well after this, requests go on as they are. */
const SEARCH_LIMIT_MS = 5_000;
/** Who only waits for events hears nothing, so now and then the endpoint is asked. */
const WATCH_CHECK_MS = 10_000;

// Answered by a member on its own, at once, and to everybody: 200, or 503 without a leader. kv says the same when it is not
// healthy, as while its disk hangs; etcd ignores the query.
const HAS_LEADER = "/v2/members/leader?healthy=true";
// Through consensus. That there is no such key is a good answer.
const REACHES_LEADER = "/v2/keys/_?quorum=true";

/** What an endpoint says about itself. */
type Health = "well" | "no leader" | "silent";

/** Asks one endpoint, until `ended` is aborted at the latest. */
type Question = (endpoint: string, ended: AbortSignal) => Promise<Health>;

interface Answers {
  all: number;
  /** Those that took a leader. */
  led: number;
}

/** Watches over the requests of one client. */
export class Liveness {
  readonly #options: LivenessOptions;
  /** With what ends the count of its time without an answer. */
  readonly #flights = new Map<Flight, () => void>();
  readonly #answers = new Map<string, Answers>();
  #longPollCount = 0;
  #steps = STEPS;
  /** Until a leader was looked for, or has had a part in an answer. */
  #isNew = true;
  #search: Promise<void> | null = null;
  #cancelWatchCheck: (() => void) | null = null;

  constructor(options: LivenessOptions) {
    this.#options = options;
  }

  /** There while it is not known which endpoint is well. What needs a leader waits for it. */
  get search(): Promise<void> | null {
    return this.#search;
  }

  /** A write is to come that cannot be sent twice, and waits for `timeoutMs`. The first one begins a {@link search}. */
  expectWrite(timeoutMs: number): void {
    if (!this.#isNew || !this.#hasChoice()) return;
    const headStartMs = Math.min(this.#options.patienceMs, timeoutMs === 0 ? Infinity : timeoutMs / 2);
    this.#startSearch(() => this.#findLeader(headStartMs));
  }

  /**
   * Asks the endpoint in use whether it has a leader, and the others if it has none or takes longer than `headStartMs`. The first
   * that has one is used from then on.
   *
   * @throws signal.reason, or E_CLOSED
   */
  async choose(headStartMs: number, withinMs: number, signal: AbortSignal): Promise<Findings> {
    const { endpoints, transport } = this.#options;
    // The time that loading takes is not the endpoint's. That it fails is for the next request to say.
    await Promise.allSettled([transport()]);
    const [first = ""] = endpoints.inOrder();
    const findings = await this.#askAll(first, headStartMs, signal, async (endpoint, ended) => {
      const status = await this.#statusOf(endpoint, HAS_LEADER, withinMs, ended);
      // An etcd 3 without the v2 API, or a proxy that knows nothing but keys: another one may be a better choice.
      return status === 404 ? "silent" : healthOf(status);
    });
    signal.throwIfAborted();
    this.#options.closed.throwIfAborted();
    if (findings.well !== null && findings.well !== first) this.#goTo(findings.well, first);
    return findings;
  }

  /** A request is about to be sent. */
  begin(flight: Flight): void {
    const { patienceMs } = this.#options;
    if (!this.#hasChoice()) return;
    const isCounted = flight.timeoutMs === 0 || flight.timeoutMs > patienceMs;
    this.#flights.set(flight, isCounted ? this.#countSilence(flight) : () => undefined);
    if (flight.isLongPoll) this.#longPollCount++;
  }

  /** The head of its answer is there. */
  answered(flight: Flight, status: number): void {
    const cancel = this.#flights.get(flight);
    if (cancel === undefined) return;
    cancel();
    const answers = this.#answersOf(flight.endpoint);
    answers.all++;
    if (flight.needsLeader && status < 500) {
      answers.led++;
      this.#isNew = false;
    }
    if (flight.isLongPoll) this.#startWatchCheck();
  }

  /** It is over, however it went. */
  end(flight: Flight): void {
    const cancel = this.#flights.get(flight);
    if (cancel === undefined) return;
    cancel();
    this.#flights.delete(flight);
    if (!flight.isLongPoll || --this.#longPollCount > 0) return;
    this.#cancelWatchCheck?.();
    this.#cancelWatchCheck = null;
  }

  #hasChoice(): boolean {
    const { endpoints, patienceMs } = this.#options;
    return patienceMs > 0 && endpoints.all.length > 1;
  }

  #countSilence({ endpoint, needsLeader }: Flight): () => void {
    const { clock, patienceMs } = this.#options;
    const answers = this.#answersOf(endpoint);
    const heard = (): number => (needsLeader ? answers.led : answers.all);
    let lastHeard = heard();
    let silentSteps = 0;
    const step = (): void => {
      silentSteps = heard() === lastHeard ? silentSteps + 1 : 0;
      lastHeard = heard();
      if (silentSteps >= this.#steps) {
        silentSteps = 0;
        this.#doubt(endpoint);
      }
      cancel = clock.after(patienceMs / STEPS, step);
    };
    let cancel = clock.after(patienceMs / STEPS, step);
    return () => cancel();
  }

  #answersOf(endpoint: string): Answers {
    const known = this.#answers.get(endpoint);
    if (known !== undefined) return known;
    const answers = { all: 0, led: 0 };
    this.#answers.set(endpoint, answers);
    return answers;
  }

  #doubt(suspect: string): void {
    this.#startSearch(() => this.#replace(suspect));
  }

  #startSearch(search: () => Promise<void>): void {
    const { closed } = this.#options;
    if (this.#search !== null || closed.aborted) return;
    this.#isNew = false;
    this.#search = search()
      .catch((error: unknown) => {
        if (!closed.aborted) throw error;
      })
      .finally(() => (this.#search = null));
  }

  /** Usually one question, on the connection that the write needs anyway. Where nobody answers, the write finds out why. */
  async #findLeader(headStartMs: number): Promise<void> {
    const { well, leaderless } = await this.choose(headStartMs, FIRST_ANSWER_WITHIN_MS, this.#options.closed);
    const [first = ""] = this.#options.endpoints.inOrder();
    if (well === null && leaderless.length > 0) await this.#replace(first);
  }

  /** Resolves when an endpoint is found that is well, or when it is time to go on without. */
  async #replace(suspect: string): Promise<void> {
    const { clock, closed, patienceMs, random } = this.#options;
    const limit = new AbortController();
    const cancelLimit = clock.after(SEARCH_LIMIT_MS, () => limit.abort());
    try {
      for (let round = 1; !limit.signal.aborted; round++) {
        const { well, leaderless } = await this.#askAll(
          suspect,
          round === 1 ? patienceMs : 0,
          closed,
          (endpoint, ended) => this.#askThroughLeader(endpoint, round * ANSWER_WITHIN_MS, ended),
        );
        if (well === suspect) {
          this.#steps = Math.min(this.#steps * 2, MAX_STEPS);
          return;
        }
        // Without a leader a member still has what a read or a watch asks for; a silent one has nothing.
        if (well !== null) this.#goTo(well, suspect);
        else if (leaderless[0] !== undefined && !leaderless.includes(suspect)) {
          this.#goTo(leaderless[0], suspect);
        }
        if (well !== null) return;
        await pause(clock, backoffMs(round, random), closed);
      }
    } finally {
      cancelLimit();
    }
  }

  #goTo(endpoint: string, suspect: string): void {
    this.#steps = STEPS;
    this.#options.endpoints.pin(endpoint);
    for (const flight of this.#flights.keys()) if (flight.endpoint === suspect) flight.leave();
  }

  /** The first endpoint that is well, and who else answers. With a head start the suspect is asked before the others. */
  async #askAll(
    suspect: string,
    headStartMs: number,
    signal: AbortSignal,
    question: Question,
  ): Promise<Findings> {
    const { clock, closed, endpoints } = this.#options;
    const leaderless: string[] = [];
    const ended = new AbortController();
    const release = relay(ended, signal);
    const { promise: well, resolve } = Promise.withResolvers<string | null>();
    const ask = async (endpoint: string): Promise<void> => {
      if (ended.signal.aborted) return;
      const health = await question(endpoint, ended.signal);
      if (health === "no leader") leaderless.push(endpoint);
      if (health !== "well") return;
      resolve(endpoint);
      ended.abort();
    };
    try {
      const first = ask(suspect);
      if (headStartMs > 0) await pause(clock, headStartMs, closed, first);
      const others = endpoints.inOrder().filter((endpoint) => endpoint !== suspect);
      void Promise.all([first, ...others.map(ask)]).then(() => resolve(null));
      return { well: await well, leaderless };
    } finally {
      release();
      ended.abort();
    }
  }

  async #askForLeader(endpoint: string, withinMs: number, ended: AbortSignal): Promise<Health> {
    return healthOf(await this.#statusOf(endpoint, HAS_LEADER, withinMs, ended));
  }

  async #askThroughLeader(endpoint: string, withinMs: number, ended: AbortSignal): Promise<Health> {
    const health = await this.#askForLeader(endpoint, withinMs, ended);
    if (health !== "well") return health;
    // The leader that it names may be the one that hangs.
    const reachesLeader = await this.#statusOf(endpoint, REACHES_LEADER, withinMs, ended);
    return reachesLeader !== null && reachesLeader < 500 ? "well" : "no leader";
  }

  /** Null without an answer; why there is none does not matter. */
  async #statusOf(
    endpoint: string,
    path: string,
    withinMs: number,
    ended: AbortSignal,
  ): Promise<number | null> {
    const { ask, clock, closed } = this.#options;
    const late = new AbortController();
    const cancel = clock.after(withinMs, () => late.abort());
    const release = relay(late, ended, closed);
    try {
      return await ask(endpoint, path, late.signal);
    } catch {
      return null;
    } finally {
      cancel();
      release();
    }
  }

  #startWatchCheck(): void {
    if (this.#cancelWatchCheck !== null) return;
    this.#cancelWatchCheck = this.#options.clock.after(WATCH_CHECK_MS, () => {
      this.#cancelWatchCheck = null;
      void this.#checkWatched();
    });
  }

  async #checkWatched(): Promise<void> {
    const { closed } = this.#options;
    const watched = [...this.#flights.keys()].filter(({ isLongPoll }) => isLongPoll);
    for (const endpoint of new Set(watched.map((flight) => flight.endpoint))) {
      const health = await this.#askForLeader(endpoint, 2 * ANSWER_WITHIN_MS, closed);
      if (health !== "well") this.#doubt(endpoint);
    }
    if (this.#longPollCount > 0 && !closed.aborted) this.#startWatchCheck();
  }
}

function healthOf(status: number | null): Health {
  if (status === null) return "silent";
  return status < 500 ? "well" : "no leader";
}
