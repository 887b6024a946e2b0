// The interface through which all outgoing peer traffic passes: streams, POSTs, probes and queries. A
// simulator replaces it to run the transport without sockets.

import type { Readable } from "node:stream";
import type { Dispatcher } from "undici";
import { createDispatcher, type PeerTlsSource } from "./dispatcher.ts";

/** A request to a peer. The fields are those of undici. */
export interface PeerRequest {
  readonly origin: string;
  readonly path: string;
  readonly method: "GET" | "POST";
  /** Names are in lower case. */
  readonly headers?: Record<string, string>;
  readonly body?: Uint8Array | Readable;
  readonly signal?: AbortSignal;
  readonly headersTimeout?: number;
  readonly bodyTimeout?: number;
}

/** A peer's response. Header names are in lower case. */
export interface PeerResponse {
  readonly statusCode: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly body: AsyncIterable<Uint8Array>;
}

/** The part of an undici `Dispatcher` that this package uses. */
export interface PeerHttpClient {
  /** Sends a request, and resolves when the response headers have arrived. */
  request(request: PeerRequest): Promise<PeerResponse>;
  /** Sends a request, and passes the response to `handler` as it arrives. */
  dispatch(request: PeerRequest, handler: Dispatcher.DispatchHandler): void;
  /** Aborts all requests and closes all connections. */
  destroy(): Promise<void>;
}

/** Connects to peers. */
export interface PeerNetwork {
  /** Creates an HTTP client, which the caller must destroy. */
  createClient(options: {
    readonly dialTimeoutMs: number;
    readonly tls: PeerTlsSource | null;
  }): PeerHttpClient;
  /** Returns a signal that limits the duration of a query, like `AbortSignal.timeout`. */
  timeout(delayMs: number): AbortSignal;
}

/** The operating system's network. */
export const systemNetwork: PeerNetwork = {
  createClient: createDispatcher,
  timeout: (delayMs) => AbortSignal.timeout(delayMs),
};
