// One request to one endpoint: the timeout, the end that somebody else puts to it, and what an answer or the lack
// of one means.

import { systemClock } from "./clock.ts";
import { ClientError } from "./errors.ts";
import type { Flight, Liveness } from "./liveness.ts";
import type { ApiRequest, RequesterOptions } from "./requester.ts";
import { connectionError } from "./transport.ts";
import type { TransportResponse } from "./transport.ts";

/** A complete answer. */
export interface Answer {
  readonly endpoint: string;
  readonly status: number;
  readonly header: (name: string) => string | null;
  readonly body: string;
}

/** Why an endpoint gave no answer. */
export interface Failure {
  readonly error: ClientError;
  /** No other endpoint is to be asked, whatever the request. */
  readonly isFinal: boolean;
}

/** Makes attempts; any number at once. */
export class Attempts {
  readonly #options: RequesterOptions;
  readonly #liveness: Liveness;

  constructor(options: RequesterOptions, liveness: Liveness) {
    this.#options = options;
    this.#liveness = liveness;
  }

  /** @throws signal.reason, or E_CLOSED; what `onRequest` throws, or the loading of the HTTP library */
  async make(request: ApiRequest, endpoint: string): Promise<Answer | Failure> {
    const { clock, closed, onRequest, responseLimitBytes, timeoutCovers, transport } = this.#options;
    const { signal, timeoutMs = this.#options.timeoutMs } = request.options;
    throwIfEnded(signal, closed);

    const controller = new AbortController();
    const abort = (): void => controller.abort();
    let ending: "timeout" | "left" | null = null;
    const end = (why: "timeout" | "left"): void => {
      ending ??= why;
      abort();
    };
    signal?.addEventListener("abort", abort, { once: true });
    closed.addEventListener("abort", abort, { once: true });
    let isTimed = timeoutMs !== 0;
    const endLate = (): void => {
      if (isTimed) end("timeout");
    };
    // Time that somebody else makes has no standstill.
    const atTimeout = clock === systemClock ? () => afterInput(endLate) : endLate;
    const cancelAfter = timeoutMs === 0 ? () => undefined : clock.after(timeoutMs, atTimeout);
    const cancelTimer = (): void => {
      isTimed = false; // it may have gone off, and wait for what has arrived
      cancelAfter();
    };
    const { method, path, longPoll } = request;
    const body = request.body?.text ?? null;
    let isOpened = false;
    let mayBeSent = false;
    let hasHead = false;
    const flight: Flight = {
      endpoint,
      needsLeader: needsLeader(request),
      isLongPoll: longPoll !== undefined,
      timeoutMs,
      leave: () => {
        if (request.endpoint !== undefined || (mayBeSent && !request.isSafe)) return;
        // An answer that has begun will end; a long poll has only said that it waits.
        if (!hasHead || longPoll !== undefined) end("left");
      },
    };
    try {
      onRequest?.({ method, endpoint, path, body: request.body?.shown ?? body });
      const headers = this.#headers(request);
      const opened = await transport();
      isOpened = true;
      this.#liveness.begin(flight);
      mayBeSent = opened.tellsSending !== true;
      const response = await opened.send({
        method,
        endpoint,
        path,
        headers,
        body,
        signal: controller.signal,
        onSending: () => (mayBeSent = true),
      });
      hasHead = true;
      this.#liveness.answered(flight, response.status);
      if (longPoll !== undefined || timeoutCovers === "head") cancelTimer();
      if (isSuccess(response.status)) longPoll?.onHead(response.header, () => end("left"));
      const text = await readBody(response, responseLimitBytes);
      return { endpoint, status: response.status, header: response.header, body: text };
    } catch (cause) {
      throwIfEnded(signal, closed);
      // A defect of the program or its bundle, as an HTTP library that cannot be loaded: no endpoint would do better.
      if (!isOpened) throw cause;
      const error = failureOf(cause, { ending, endpoint, timeoutMs, mayBeSent });
      // The same answer from another endpoint would be too large as well.
      return { error, isFinal: error.code === "E_TOO_LARGE" || (hasHead && longPoll !== undefined) };
    } finally {
      this.#liveness.end(flight);
      cancelTimer();
      signal?.removeEventListener("abort", abort);
      closed.removeEventListener("abort", abort);
    }
  }

  /** The status that `endpoint` answers a GET with; rejects without an answer. */
  async statusOf(endpoint: string, path: string, signal: AbortSignal): Promise<number> {
    const { onRequest, responseLimitBytes, transport } = this.#options;
    onRequest?.({ method: "GET", endpoint, path, body: null });
    const headers = this.#headers({});
    const request = { method: "GET", endpoint, path, headers, body: null, signal };
    const response = await (await transport()).send(request);
    await readBody(response, responseLimitBytes); // else its connection is of no use any more
    return response.status;
  }

  #headers({ body }: Pick<ApiRequest, "body">): Record<string, string> {
    const headers: Record<string, string> = {};
    if (body !== undefined) headers["content-type"] = body.type;
    if (this.#options.authorization !== null) headers["authorization"] = this.#options.authorization;
    return headers;
  }
}

/** Whether a member cannot answer on its own. */
export function needsLeader({ method, isQuorum }: ApiRequest): boolean {
  return isQuorum === true || (method !== "GET" && method !== "HEAD");
}

/** Whether the request was carried out. */
export function isSuccess(status: number): boolean {
  return status >= 200 && status < 300;
}

function failureOf(
  cause: unknown,
  attempt: {
    readonly ending: "timeout" | "left" | null;
    readonly endpoint: string;
    readonly timeoutMs: number;
    readonly mayBeSent: boolean;
  },
): ClientError {
  const { ending, endpoint, timeoutMs, mayBeSent } = attempt;
  if (ending !== null) {
    const message =
      ending === "timeout"
        ? `${endpoint} did not answer within ${timeoutMs} ms`
        : `${endpoint} has stopped answering`;
    return new ClientError("E_TIMEOUT", message, { cause, outcomeUnknown: mayBeSent });
  }
  const error = cause instanceof ClientError ? cause : connectionError(cause);
  if (mayBeSent || !error.outcomeUnknown) return error;
  const code = error.code === "E_CONNECTION" ? "E_UNREACHABLE" : error.code;
  return new ClientError(code, error.message, { cause: error.cause });
}

async function readBody(response: TransportResponse, limitBytes: number): Promise<string> {
  const chunks: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of response.body) {
    length += chunk.length;
    if (length > limitBytes) {
      const message = `answer is longer than ${limitBytes} bytes, the client's responseLimitBytes`;
      throw new ClientError("E_TOO_LARGE", message, { outcomeUnknown: true });
    }
    chunks.push(chunk);
  }
  return Buffer.concat(chunks, length).toString("utf8");
}

/**
 * Calls back when what has arrived is read. Behind a standstill of this process the timers come first, and an answer that was
 * there in time would count as none.
 */
function afterInput(callback: () => void): void {
  setImmediate(() => setImmediate(callback));
}

function throwIfEnded(signal: AbortSignal | undefined, closed: AbortSignal): void {
  signal?.throwIfAborted();
  closed.throwIfAborted();
}
