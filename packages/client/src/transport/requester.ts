// One API request over several endpoints: which one is asked, when the next one may be, and what the
// failures add up to.
//
//   not sent (refused, no route, certificate)     next endpoint
//   outcome unknown (timeout, reset), or 5xx      next endpoint if the request is safe, else an error at once
//   any other answer                              done
//
// Behind the last endpoint the next one is the first, after a pause that grows, until all `rounds` are over.
// So a write that may have been carried out is never carried out a second time by this package. What one endpoint
// answers is attempt.ts; that one of them hangs is noticed by liveness.ts.

import { ClientError, EtcdError } from "./errors.ts";
import type { Attempt } from "./errors.ts";
import { Attempts, isSuccess, needsLeader } from "./attempt.ts";
import type { Answer } from "./attempt.ts";
import { pause } from "./clock.ts";
import type { Clock } from "./clock.ts";
import { parseEndpoint } from "./endpoints.ts";
import type { Endpoints } from "./endpoints.ts";
import { Liveness } from "./liveness.ts";
import { backoffMs, isMendable, isProxyStatus, willPass } from "./retry.ts";
import { parseServerError } from "./schemas.ts";
import type { Transport } from "./transport.ts";

export type { Answer } from "./attempt.ts";

/** Reported before each attempt, for a debug log. It contains no credentials. */
export interface SentRequest {
  readonly method: string;
  /** Scheme, host and port. */
  readonly endpoint: string;
  /** Path and query, encoded. */
  readonly path: string;
  /** As sent, a new password excepted; null without one. */
  readonly body: string | null;
}

/**
 * How far a timeout reaches. `answer`: until the answer is complete. `head`: until its status and headers are
 * there, as etcdctl does it; a body may then take as long as it takes, and only `signal` ends it.
 */
export type TimeoutCovers = "answer" | "head";

/** What every call of the API takes. */
export interface RequestOptions {
  /** Ends the call; it then rejects with `signal.reason`. */
  readonly signal?: AbortSignal | undefined;
  /** Per endpoint, until the answer is complete or as `timeoutCovers` says; default that of the client. 0: no limit. */
  readonly timeoutMs?: number | undefined;
}

/** One request to whichever endpoint answers. */
export interface ApiRequest {
  readonly method: "GET" | "HEAD" | "PUT" | "POST" | "DELETE";
  /** Path and query, encoded. */
  readonly path: string;
  /** `shown` is what a debug log gets to see of a text with secrets. */
  readonly body?: { readonly type: string; readonly text: string; readonly shown?: string };
  /** May be sent again although its outcome is unknown. */
  readonly isSafe: boolean;
  /** For errors: what the caller asked for. */
  readonly key?: string;
  /** A read through consensus. Whatever is no read goes through it anyway. */
  readonly isQuorum?: boolean | undefined;
  /** Asks this endpoint only. */
  readonly endpoint?: string | undefined;
  /** Statuses that are answers although they are not 2xx. */
  readonly accept?: readonly number[];
  readonly options: RequestOptions;
  /**
   * The answer may come much later than its head: the timeout covers the head only, and a failure after
   * it is reported, not tried elsewhere, because the next endpoint would answer from a later index. `leave` ends it as if
   * the endpoint had stopped answering.
   */
  readonly longPoll?: {
    readonly onHead: (header: (name: string) => string | null, leave: () => void) => void;
  };
}

/** What a Requester needs. */
export interface RequesterOptions {
  readonly endpoints: Endpoints;
  readonly transport: () => Promise<Transport>;
  readonly clock: Clock;
  /** Uniform in [0, 1). */
  readonly random: () => number;
  readonly timeoutMs: number;
  readonly timeoutCovers: TimeoutCovers;
  /** How often all endpoints are asked before a request fails; at least 1. */
  readonly rounds: number;
  /** How long an endpoint may owe answers before others are looked at; 0: as long as it likes. */
  readonly patienceMs: number;
  readonly responseLimitBytes: number;
  /** The Authorization header, or null. */
  readonly authorization: string | null;
  readonly onRequest: ((request: SentRequest) => void) | null;
  /** Aborted with an E_CLOSED error when the client is closed. */
  readonly closed: AbortSignal;
}

/** What came of asking the endpoints one after the other: the answer, or why there is none. */
type Round =
  | { readonly answer: Answer }
  | { readonly error: ClientError | EtcdError; readonly mayRepeat: boolean };

/** So that no other name is looked up and no other connection opened where all is well. */
const HEAD_START_MS = 250;

/** Sends requests; any number at once. */
export class Requester {
  readonly #options: RequesterOptions;
  readonly #attempts: Attempts;
  readonly #liveness: Liveness;
  /** The endpoints that have answered as the API does. */
  readonly #known = new Set<string>();

  constructor(options: RequesterOptions) {
    this.#options = options;
    this.#liveness = new Liveness({
      ...options,
      ask: (endpoint, path, signal) => this.#attempts.statusOf(endpoint, path, signal),
    });
    this.#attempts = new Attempts(options, this.#liveness);
  }

  /**
   * The first answer of an endpoint with a 2xx (or accepted) status. Endpoints are asked one after the other,
   * and after a while once more, as long as nothing is done twice by it.
   *
   * @throws {EtcdError} if the server answers with an error
   * @throws {ClientError} if nothing usable is answered
   * @throws signal.reason
   */
  async send(request: ApiRequest): Promise<Answer> {
    const { clock, closed, random } = this.#options;
    const { signal, timeoutMs = this.#options.timeoutMs } = request.options;
    // A watch has its own way of coming back, and a question to one server is about that server.
    const isSingle = request.longPoll !== undefined || request.endpoint !== undefined;
    const rounds = isSingle ? 1 : this.#options.rounds;
    const earlier: Attempt[] = [];
    if (!request.isSafe && !isSingle && signal?.aborted !== true) this.#liveness.expectWrite(timeoutMs);
    for (let round = 1; ; round++) {
      const outcome = await this.#askAll(request, earlier);
      if ("answer" in outcome) return outcome.answer;
      if (!outcome.mayRepeat || !isMendable(outcome.error) || round >= rounds) throw outcome.error;
      earlier.push(...outcome.error.attempts);
      const ended = signal === undefined ? closed : [signal, closed];
      await pause(clock, backoffMs(round, random), ended);
    }
  }

  /** See `Client.chooseEndpoint`. */
  async choose(options: RequestOptions): Promise<string | null> {
    const { signal = this.#options.closed, timeoutMs = this.#options.timeoutMs } = options;
    return (await this.#liveness.choose(HEAD_START_MS, timeoutMs === 0 ? Infinity : timeoutMs, signal)).well;
  }

  /**
   * Each endpoint once, or the only one that is wanted. The attempts of an error are those of this round; a refusal has the
   * earlier ones, too, because one of them may be what it is about.
   */
  async #askAll(request: ApiRequest, earlier: readonly Attempt[]): Promise<Round> {
    const { endpoints } = this.#options;
    const attempts: Attempt[] = [];
    const { endpoint: only } = request;
    // An endpoint that was given twice is asked twice.
    const left = only === undefined ? endpoints.inOrder() : [parseEndpoint(only)];
    while (left.length > 0) {
      if (only === undefined && needsLeader(request)) await this.#untilOneIsWell(request);
      // Which one is first may have changed meanwhile.
      const first = endpoints.inOrder().find((candidate) => left.includes(candidate));
      const [endpoint = ""] = left.splice(first === undefined ? 0 : left.indexOf(first), 1);
      const outcome = await this.#attempts.make(request, endpoint);
      if ("error" in outcome) {
        const { error, isFinal } = outcome;
        attempts.push({ endpoint, code: error.code, message: error.message, status: null });
        endpoints.unpin(endpoint);
        const mayRepeat = !isFinal && (!error.outcomeUnknown || request.isSafe);
        if (left.length > 0 && mayRepeat) continue;
        const failure = withAttempts(error, attempts, request.key);
        return { error: this.#passing(failure), mayRepeat };
      }
      if (isOfEtcd(outcome)) this.#known.add(endpoint);

      if (isSuccess(outcome.status) || request.accept?.includes(outcome.status) === true) {
        // Connections that have carried a HEAD are ended by undici's own wish.
        const isEnded = request.method !== "HEAD" && outcome.header("connection") === "close";
        endpoints.answered(endpoint, isEnded);
        return { answer: outcome };
      }
      if (outcome.status < 500 && !isOfWaitingProxy(outcome)) {
        return { error: answeredError(outcome, attempts, request.key, earlier), mayRepeat: false };
      }
      attempts.push(statusAttempt(outcome));
      endpoints.unpin(endpoint);
      if (left.length === 0 || !request.isSafe) {
        const failure = answeredError(outcome, attempts, request.key);
        return { error: this.#passing(failure), mayRepeat: request.isSafe };
      }
    }
    throw new ClientError("E_NO_ENDPOINTS", "there is no endpoint to connect to");
  }

  /** The same error, which is no mistake in the options if one of those that were asked has answered before. */
  #passing<E extends ClientError | EtcdError>(error: E): E {
    const known = error.attempts.filter(({ endpoint }) => this.#known.has(endpoint));
    return known.length > 0 ? willPass(error, known) : error;
  }

  /** Waits while that is being looked for, as long as one endpoint may take to answer. */
  async #untilOneIsWell({ options }: ApiRequest): Promise<void> {
    const { search } = this.#liveness;
    if (search === null) return;
    const { clock, closed } = this.#options;
    const { signal, timeoutMs = this.#options.timeoutMs } = options;
    const ended = signal === undefined ? closed : [signal, closed];
    await pause(clock, timeoutMs === 0 ? Infinity : timeoutMs, ended, search);
  }
}

/** The headers that answers about keys, members and users have, errors included. */
function isOfEtcd({ header }: Answer): boolean {
  return header("x-etcd-index") !== null || header("x-etcd-cluster-id") !== null;
}

/**
 * Whether a proxy says in its own words that it has no way to a server, as while those are restarted one after the other, or
 * too much to do. So does a member of etcd 3 whose v2 API is off.
 */
function isOfWaitingProxy(answer: Answer): boolean {
  return isProxyStatus(answer.status) && !isOfEtcd(answer);
}

function answeredError(
  answer: Answer,
  attempts: readonly Attempt[],
  key: string | undefined,
  earlier: readonly Attempt[] = [],
): EtcdError | ClientError {
  const { status, endpoint } = answer;
  const fields = parseServerError(answer.body);
  if (fields !== null) {
    return new EtcdError({ ...fields, status, endpoint, attempts: [...earlier, ...attempts], key });
  }
  const message = `${endpoint} answered status ${status} without an etcd error${wordsOf(answer.body)}`;
  const attempt: Attempt = { endpoint, code: "E_BAD_RESPONSE", message, status };
  return new ClientError("E_BAD_RESPONSE", message, {
    outcomeUnknown: status >= 500,
    key,
    attempts: attempts.at(-1)?.endpoint === endpoint ? attempts : [...attempts, attempt],
  });
}

/** One short line of text, such as "Client sent an HTTP request to an HTTPS server.", says more than a status. */
function wordsOf(body: string): string {
  const text = body.trim();
  return /^[^<{[\p{Cc}][^\p{Cc}]{0,200}$/u.test(text) ? `: ${text}` : "";
}

function statusAttempt({ endpoint, status, body }: Answer): Attempt {
  const error = parseServerError(body);
  const cause = error === null || error.etcdCause === "" ? "" : ` (${error.etcdCause})`;
  const message = `${endpoint} answered status ${status}${error === null ? "" : `: ${error.message}${cause}`}`;
  return { endpoint, code: status < 500 ? "E_BAD_RESPONSE" : "E_STATUS", message, status };
}

function withAttempts(
  error: ClientError,
  attempts: readonly Attempt[],
  key: string | undefined,
): ClientError {
  const message = attempts.length === 1 ? error.message : attempts.map((tried) => tried.message).join("; ");
  return new ClientError(error.code, message, {
    outcomeUnknown: error.outcomeUnknown,
    attempts,
    key,
    cause: error.cause,
  });
}
