// Sends a write with an ID if its endpoint accepts one, which makes the write safe to repeat on any member.
//
// etcd, kvd 1.5 and a proxy that drops the header would apply each copy. The client therefore asks an endpoint before its
// first write, and again before each repeat. A member confirms only a question whose header has arrived. Two kinds of read
// carry the question and so save that round trip: any request for the features, and the read of a read-modify-write, where
// the delay would also cause more conflicts.

import { ClientError, EtcdErrorCode } from "../errors.ts";
import { monotonicMs, pause } from "../runtime/clock.ts";
import { parseServerError } from "../wire/schemas.ts";
import type { ApiRequest, ApiResponse, RequesterOptions } from "./api-request.ts";
import { isSuccess, type Attempts, type Failure } from "./attempt.ts";
import { isHeartbeat } from "./failover.ts";
import { WRITE_ID_QUESTION } from "./transport.ts";
import { WriteSession } from "./write-session.ts";

/** The other writes are harmless to repeat, or change the membership, which the cluster cannot record. */
const PATHS_WITH_ID =
  /^\/(?:v2\/(?:keys|auth)\/|kv\/(?!members|level|leader|verify|backup|leases\/\w+\/renew))/;

/** The response header: the position of the cluster's session table, the write's state, and for `forgotten` an age. */
const WRITE_HEADER = "x-kv-write";

const FEATURES_PATH = "/kv/features";

/** How long an endpoint's confirmation holds. The cluster keeps an idle session ten times as long. */
const CONFIRMED_MS = 60_000;
/** How long the client sends writes without an ID before it asks again, because the cluster may have been upgraded. */
const UNCONFIRMED_MS = 10_000;

/** How often one attempt replaces an ID that the cluster has rejected without effect. */
const RENEWALS_MAX = 3;

/** An endpoint's latest response to an ID. `position` is null if it has ignored the ID. */
interface Confirmation {
  readonly position: number | null;
  readonly untilMs: number;
}

/** Returns whether a response has the write's final outcome. Without that, an earlier copy may have been applied. */
export function isOutcome({ header }: ApiResponse): boolean {
  return / (?:recorded|repeated|abridged)$/.test(header(WRITE_HEADER) ?? "");
}

/** Returns whether a response repeats an outcome without its values. */
export function isAbridged({ header }: Pick<ApiResponse, "header">): boolean {
  return header(WRITE_HEADER)?.endsWith(" abridged") === true;
}

/** What the writes of one client share. */
export class WriteIds {
  /** Whether any endpoint has ever confirmed. */
  isSupported = false;
  readonly attempts: Attempts;
  readonly options: RequesterOptions;
  readonly #confirmations = new Map<string, Confirmation>();
  #session: WriteSession | null = null;

  constructor(options: RequesterOptions, attempts: Attempts) {
    this.options = options;
    this.attempts = attempts;
  }

  /** The session for a new write. */
  get session(): WriteSession {
    if (this.#session === null || this.#session.isSpent) this.#session = new WriteSession();
    return this.#session;
  }

  /** Starts a call. Returns null if the request never gets an ID. A heartbeat has no time to ask, and retries by itself. */
  begin(request: ApiRequest): Write | null {
    const { method, path, isRead, endpoint, options } = request;
    const isWrite = method !== "GET" && method !== "HEAD" && isRead !== true;
    const getsId = isWrite && endpoint === undefined && !isHeartbeat(options) && PATHS_WITH_ID.test(path);
    return getsId ? new Write(this, request, this.#session?.fence ?? null) : null;
  }

  /** Like `Attempts.make`, for a request that gets no ID. */
  attemptWithoutId(request: ApiRequest, endpoint: string): Promise<ApiResponse | Failure> {
    this.attempts.announce(request, endpoint);
    const { method, path, options } = request;
    const mayAsk = method === "POST" ? options.precedesWrite === true : path === FEATURES_PATH;
    if (!mayAsk || this.positionOf(endpoint) !== undefined) return this.attempts.make(request, endpoint);
    return this.attempts.make(request, endpoint, WRITE_ID_QUESTION).then((outcome) => {
      if ("error" in outcome) return outcome;
      // An error without the header may come from a proxy that blocks only this route. The write then asks by itself.
      if (isSuccess(outcome.status) || outcome.header(WRITE_HEADER) !== null) this.note(outcome);
      return outcome;
    });
  }

  /** Returns an endpoint's position, or null if it ignores IDs, or undefined if it must be asked. */
  positionOf(endpoint: string): number | null | undefined {
    const known = this.#confirmations.get(endpoint);
    return known !== undefined && monotonicMs(this.options.clock) < known.untilMs
      ? known.position
      : undefined;
  }

  /** Notes the response to a request that had an ID, and returns its position. */
  note({ endpoint, header }: ApiResponse): number | null {
    const parsed = Number.parseInt(header(WRITE_HEADER) ?? "", 10);
    const position = Number.isNaN(parsed) ? null : parsed;
    const untilMs = monotonicMs(this.options.clock) + (position === null ? UNCONFIRMED_MS : CONFIRMED_MS);
    this.#confirmations.set(endpoint, { position, untilMs });
    this.isSupported ||= position !== null;
    return position;
  }

  /** Makes the next write ask the endpoint. */
  forget(endpoint: string): void {
    this.#confirmations.delete(endpoint);
  }
}

/** One call that writes. */
export class Write {
  /** False once a copy without an ID has been sent and may have had an effect. */
  isRepeatable = true;
  readonly #ids: WriteIds;
  readonly #request: ApiRequest;
  /** `since` is a position from before `sentAtMs`, when the first copy was sent. */
  #id: {
    readonly session: WriteSession;
    readonly number: number;
    since: number;
    readonly sentAtMs: number;
  } | null = null;
  #hasOutcome = false;
  /** The session's `fence` when the call began, until it resolves. */
  #fence: Promise<unknown> | null;

  constructor(ids: WriteIds, request: ApiRequest, fence: Promise<void> | null) {
    this.#ids = ids;
    this.#request = request;
    this.#fence = fence?.then(() => (this.#fence = null)) ?? null;
  }

  /** Whether a copy with an ID has been attempted. */
  get hasId(): boolean {
    return this.#id !== null;
  }

  /** Like `Attempts.make`. `isRepeat` is true if an earlier copy may have been applied. */
  async attempt(endpoint: string, isRepeat: boolean): Promise<ApiResponse | Failure> {
    const { attempts } = this.#ids;
    const request = this.#request;
    attempts.announce(request, endpoint);
    if (!isRepeat) this.isRepeatable = true;
    if (this.#fence !== null && !(await this.#passesFence(this.#fence)))
      return {
        error: new ClientError("E_TIMEOUT", "the client's earlier writes have not ended"),
        isFinal: false,
      };
    for (let renewals = 0; ; renewals++) {
      let position = isRepeat && this.hasId ? undefined : this.#ids.positionOf(endpoint);
      if (position === undefined) {
        const asked = await this.#ask(endpoint);
        if (typeof asked === "object" && asked !== null) return asked;
        position = asked;
      }
      if (position === null) {
        if (isRepeat && !request.isIdempotent) return unusable(`${endpoint} does not accept write IDs`);
        this.isRepeatable = false;
        return attempts.make(request, endpoint);
      }
      const outcome = await attempts.make(request, endpoint, this.#header(position));
      if ("error" in outcome) return outcome;
      this.#hasOutcome ||= isOutcome(outcome);
      if (!this.#renew(outcome, isRepeat) || renewals === RENEWALS_MAX) return outcome;
    }
  }

  /** Call it when the call has ended. */
  end(): void {
    this.#id?.session.end(this.#id.number, !this.#hasOutcome);
    this.#id = null;
  }

  /** Waits for the fence, up to the request's timeout. */
  async #passesFence(fence: Promise<unknown>): Promise<boolean> {
    const { options } = this.#ids;
    const { signal, timeoutMs = options.timeoutMs } = this.#request.options;
    const ended = signal === undefined ? options.closed : [signal, options.closed];
    await pause(options.clock, timeoutMs === 0 ? Infinity : timeoutMs, ended, fence);
    return this.#fence === null;
  }

  #header(position: number): string {
    if (this.#id === null) {
      const { session, options } = this.#ids;
      this.#id = { session, number: session.begin(), since: position, sentAtMs: monotonicMs(options.clock) };
    }
    const { session, number, since } = this.#id;
    return `${session.id} ${number} ${session.firstPending} ${since}`;
  }

  /** Returns the endpoint's position, or null if it ignores IDs, or else the outcome of the attempt. */
  async #ask(endpoint: string, isFirst = true): Promise<number | null | ApiResponse | Failure> {
    const { attempts, session } = this.#ids;
    const question = {
      method: "GET",
      path: FEATURES_PATH,
      isIdempotent: true,
      options: this.#request.options,
    } as const;
    const reply = await attempts.make(question, endpoint, session.id);
    if ("error" in reply) {
      // The write has not been sent.
      const { code, message, cause } = reply.error;
      return { ...reply, error: new ClientError(code, message, { cause }) };
    }
    const { status } = reply;
    const isTemporary = (status >= 500 && status !== 501) || status === 408 || status === 429;
    if (!isTemporary) return this.#ids.note(reply);
    if (reply.header("x-kv-rejected") !== null) return reply;
    if (this.#ids.isSupported) return unusable(`${endpoint} answered status ${status}`);
    // A load balancer sends a second question to another member, but a proxy that forwards only /v2 fails forever.
    return isFirst ? this.#ask(endpoint, false) : null;
  }

  /** Notes a response. Returns true if the cluster has rejected the ID itself, and no copy can have had an effect. */
  #renew(reply: ApiResponse, isRepeat: boolean): boolean {
    const state = reply.header(WRITE_HEADER);
    if (state === null) {
      this.#ids.forget(reply.endpoint);
      // Another cluster, or a gateway, now has this address.
      const isRejected = hasCode(reply, EtcdErrorCode.FeatureLevelTooLow, EtcdErrorCode.NotImplemented);
      if (isRejected && !isRepeat) this.end();
      return isRejected && !isRepeat;
    }
    const position = this.#ids.note(reply);
    const id = this.#id;
    if (reply.status < 400 || id === null || position === null) return false;
    if (hasCode(reply, EtcdErrorCode.WriteIdInUse)) {
      id.session.isContested = true;
      if (!isRepeat) this.end();
      return !isRepeat;
    }
    // If all that the cluster has forgotten is older than this call, only the position was too old.
    const [, word, ageMs] = state.split(" ");
    if (word !== "forgotten") return false;
    if (Number(ageMs) > monotonicMs(this.#ids.options.clock) - id.sentAtMs) {
      id.since = position;
      return true;
    }
    id.session.isContested ||= !isRepeat && Number(ageMs) === 0;
    return false;
  }
}

function hasCode({ body }: ApiResponse, ...codes: readonly number[]): boolean {
  return codes.includes(parseServerError(body)?.errorCode ?? 0);
}

function unusable(message: string): Failure {
  return { error: new ClientError("E_UNREACHABLE", message), isFinal: false };
}
