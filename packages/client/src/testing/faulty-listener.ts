// The test server's listener, which can simulate an outage and a lost response.

import { kvEngine, type Engine, type Listener, type Logger } from "@kv/server";
import { grpcTransport } from "@kv/server/internal/grpc";
import { EtcdErrorCode } from "../errors.ts";

type Handler = Parameters<Engine>[0];
type Request = Parameters<Handler>[0];
type Response = Awaited<ReturnType<Handler>>;

/** What a member that is starting or stopping responds. */
const UNAVAILABLE: Response = {
  status: 503,
  headers: [
    ["Content-Type", "application/json"],
    ["X-Kv-Rejected", "unavailable"],
  ],
  body: JSON.stringify({
    errorCode: EtcdErrorCode.RaftInternal,
    message: "Raft Internal Error",
    cause: "the test server simulates an outage",
    index: 0,
  }),
};

/** A body that makes the engine close the connection. */
const BROKEN_BODY: AsyncIterable<string> = {
  [Symbol.asyncIterator]: () => ({ next: () => Promise.reject(new Error("the response is lost")) }),
};

/** Listens on an ephemeral port of 127.0.0.1. */
export class FaultyListener {
  /** While this is true, every request is rejected. The port stays bound, so that no other server can take it. */
  isDown = false;
  /** If set, the next request that it matches is applied, and its response is lost. */
  losesResponseOf: ((request: Request) => boolean) | null = null;
  readonly #handler: Handler;
  readonly #logger: Logger;
  #listener: Promise<Listener>;

  constructor(handler: Handler, logger: Logger) {
    this.#handler = handler;
    this.#logger = logger;
    this.#listener = this.#listen(0);
  }

  /** Resolves with the URL once the listener accepts connections. */
  async url(): Promise<string> {
    return (await this.#listener).url;
  }

  /** Closes all connections, and accepts new ones. */
  async disconnect(): Promise<void> {
    this.#listener = this.#listener.then(async (listener) => {
      await listener.close(0);
      return this.#listen(Number(new URL(listener.url).port));
    });
    await this.#listener;
  }

  /** Stops listening. */
  async close(): Promise<void> {
    await (await this.#listener).close();
  }

  #listen(port: number): Promise<Listener> {
    const http2 = grpcTransport(() => false);
    const options = { host: "127.0.0.1", port, tls: null, logger: this.#logger, http2 };
    return kvEngine((request) => this.#serve(request), options);
  }

  async #serve(request: Request): Promise<Response> {
    if (this.isDown) return UNAVAILABLE;
    if (this.losesResponseOf?.(request) !== true) return this.#handler(request);
    this.losesResponseOf = null;
    const { status } = await this.#handler(request);
    return { status, headers: [], body: BROKEN_BODY };
  }
}
