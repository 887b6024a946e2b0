// HTTP over the simulated network, in place of undici and the HTTP engine. Each request has its own connection.
// The real transport and the real peer handler run on either side. Hot path.

import type { HttpHandler, HttpHeaders, HttpRequest, HttpResponse } from "@kv/rafthttp";
import type { PeerHttpClient, PeerNetwork, PeerRequest, PeerResponse } from "@kv/rafthttp";
import { systemError } from "../shared.ts";
import type { Host, SimNetwork, Socket } from "./network.ts";
import type { SimProcess } from "./process.ts";

const SYN_RETRANSMIT_MS = 1_000;

type DispatchHandler = Parameters<PeerHttpClient["dispatch"]>[1];
type Headers = Record<string, string>;

/** The process that sends requests. */
export interface Dialler {
  readonly network: SimNetwork;
  readonly host: Host;
  readonly process: SimProcess;
  /** Called with the body of each POST. */
  readonly onPost: (body: Uint8Array) => void;
}

/** Receives the progress of one request. Exactly one of `onEnd` and `onError` is called. */
interface Receiver {
  onConnect?(): void;
  onHead(statusCode: number, headers: Headers): void;
  onData(chunk: Uint8Array): void;
  onEnd(): void;
  onError(error: Error): void;
}

/** Returns the `peerNetwork` option of a simulated process. */
export function peerNetwork(dialler: Dialler): PeerNetwork {
  return {
    createClient: ({ dialTimeoutMs }) => new SimHttpClient(dialler, dialTimeoutMs),
    timeout(delayMs) {
      const controller = new AbortController();
      dialler.process.after(delayMs, () => controller.abort(systemError("ETIMEDOUT", "query")));
      return controller.signal;
    },
  };
}

class SimHttpClient implements PeerHttpClient {
  readonly dialler: Dialler;
  readonly dialTimeoutMs: number;
  readonly calls = new Set<Call>();

  constructor(dialler: Dialler, dialTimeoutMs: number) {
    this.dialler = dialler;
    this.dialTimeoutMs = dialTimeoutMs;
  }

  request(request: PeerRequest): Promise<PeerResponse> {
    return new Promise((resolve, reject) => {
      const chunks: Uint8Array[] = [];
      let head = { statusCode: 0, headers: {} };
      const call = new Call(this, request, {
        onHead: (statusCode, headers) => (head = { statusCode, headers }),
        onData: (chunk) => chunks.push(chunk),
        onEnd: () => resolve({ ...head, body: iterate(chunks) }),
        onError: reject,
      });
      const { signal } = request;
      signal?.addEventListener("abort", () => call.fail(asError(signal.reason)));
    });
  }

  dispatch(request: PeerRequest, handler: DispatchHandler): void {
    const controller = {
      aborted: false,
      paused: false,
      reason: null,
      abort: (error: Error) => call.fail(error),
      pause() {},
      resume() {},
    };
    const call: Call = new Call(this, request, {
      onConnect: () => handler.onRequestStart?.(controller, null),
      onHead: (statusCode, headers) => handler.onResponseStart?.(controller, statusCode, headers),
      onData: (chunk) => handler.onResponseData?.(controller, Buffer.from(chunk)),
      onEnd: () => handler.onResponseEnd?.(controller, {}),
      onError: (error) => handler.onResponseError?.(controller, error),
    });
  }

  destroy(): Promise<void> {
    for (const call of this.calls) call.fail(systemError("UND_ERR_DESTROYED", "client"));
    return Promise.resolve();
  }
}

/** The client's side of one request. */
class Call {
  readonly #client: SimHttpClient;
  readonly #request: PeerRequest;
  readonly #receiver: Receiver;
  #socket: Socket | null = null;

  constructor(client: SimHttpClient, request: PeerRequest, receiver: Receiver) {
    this.#client = client;
    this.#request = request;
    this.#receiver = receiver;
    client.calls.add(this);
    client.dialler.process.after(client.dialler.network.latencyMs(), () => this.#dial(client.dialTimeoutMs));
  }

  fail(error: Error): void {
    if (!this.#client.calls.delete(this)) return;
    this.#socket?.close();
    this.#receiver.onError(error);
  }

  #dial(leftMs: number): void {
    if (!this.#client.calls.has(this)) return;
    const { network, host, process } = this.#client.dialler;
    const { origin } = this.#request;
    if (leftMs === 0) return this.fail(systemError("UND_ERR_CONNECT_TIMEOUT", origin));
    const to = network.hosts.get(origin.slice("http://".length, origin.lastIndexOf(":")));
    if (to === undefined || !network.isOpen(host, to, host) || !network.isOpen(to, host, host)) {
      const waitMs = Math.min(leftMs, SYN_RETRANSMIT_MS);
      process.after(waitMs, () => this.#dial(leftMs - waitMs));
      return;
    }
    if (to.listener === null) return this.fail(systemError("ECONNREFUSED", origin));
    const [socket, server] = network.connect(host, process, to);
    this.#socket = socket;
    socket.onClosed = (code) => this.fail(systemError(code, origin));
    this.#receiver.onConnect?.();
    const { listener } = to;
    this.#send(socket, server, (request) => listener.handler(request));
  }

  #send(socket: Socket, server: Socket, handler: HttpHandler): void {
    const { dialler, calls } = this.#client;
    const response: Omit<Receiver, "onError"> = {
      ...this.#receiver,
      onEnd: () => {
        socket.release();
        if (calls.delete(this)) this.#receiver.onEnd();
      },
    };
    const send = (bytes: Uint8Array): void => {
      if (bytes.length > 0) dialler.onPost(bytes);
      socket.send(() => void serve(server, handler, this.#request, bytes, response));
    };
    const { body = new Uint8Array() } = this.#request;
    if (body instanceof Uint8Array) send(new Uint8Array(body));
    else readAll(body).then(send, (error: unknown) => this.fail(asError(error)));
  }
}

/** The server's side of one request. `client` runs in the client's process. */
async function serve(
  socket: Socket,
  handler: HttpHandler,
  request: PeerRequest,
  bytes: Uint8Array,
  client: Omit<Receiver, "onError">,
): Promise<void> {
  const { status, headers, body }: HttpResponse = await handler(new SimRequest(socket, request, bytes));
  const head = (): void => client.onHead(status, lowerCase(headers));
  if (body !== null && typeof body === "object" && Symbol.asyncIterator in body) {
    socket.send(head);
    for await (const chunk of body) {
      if (socket.isClosed) return;
      socket.send(() => client.onData(typeof chunk === "string" ? Buffer.from(chunk) : chunk));
    }
    socket.send(() => client.onEnd());
  } else {
    const parts = typeof body === "string" || body instanceof Uint8Array ? [body] : (body ?? []);
    socket.send(() => {
      head();
      for (const part of parts) client.onData(Buffer.from(part));
      client.onEnd();
    });
  }
  socket.release();
}

class SimRequest implements HttpRequest {
  readonly method: string;
  readonly path: string;
  readonly rawPath: string;
  readonly query: string;
  readonly remote: { readonly address: string };
  readonly #socket: Socket;
  readonly #headers: Headers;
  readonly #body: Uint8Array;
  #controller: AbortController | null = null;

  constructor(socket: Socket, { method, path, headers = {} }: PeerRequest, body: Uint8Array) {
    this.method = method;
    const [rawPath = "", query = ""] = path.split("?");
    this.path = this.rawPath = rawPath;
    this.query = query;
    this.remote = { address: socket.other.host.address };
    this.#socket = socket;
    this.#headers = headers;
    this.#body = body;
    socket.onClosed = (code) => this.#controller?.abort(code);
  }

  get headers(): HttpHeaders {
    return Object.entries(this.#headers);
  }

  get chunks(): AsyncIterable<Uint8Array> {
    return iterate([this.#body]);
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#socket.isClosed) this.#controller.abort("closed");
    return this.#controller.signal;
  }

  header(name: string): string | undefined {
    return this.#headers[name];
  }

  body(): Uint8Array {
    return this.#body;
  }

  latin1(): string {
    return Buffer.from(this.#body).toString("latin1");
  }
}

async function* iterate(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}

async function readAll(body: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of body) chunks.push(chunk);
  return new Uint8Array(Buffer.concat(chunks));
}

function lowerCase(headers: HttpHeaders): Headers {
  const record: Headers = {};
  for (const [name, value] of headers) record[name.toLowerCase()] = value;
  return record;
}

function asError(reason: unknown): Error {
  return reason instanceof Error ? reason : new Error(String(reason));
}
