// A transport on the global `fetch`, for browsers, workers and Bun. fetch does not report when it starts
// sending, so a failed write has an unknown outcome unless its error proves that no connection was made.

import { ClientError } from "../errors.ts";
import { WRITE_ID_HEADER } from "./transport.ts";
import type { TlsOptions, Transport, TransportRequest, TransportResponse } from "./transport.ts";

/**
 * Requests `Access-Control-Expose-Headers` from kvd, without which a page from another origin cannot read
 * X-Etcd-Index. Unlike a custom header, Accept needs no preflight, so it also carries the write ID.
 */
const ACCEPT = "*/*; expose=etcd-headers";

/** Sends requests with `fetch`. */
export class FetchTransport implements Transport {
  readonly #initOf: (method: string) => object;

  /** `initOf` returns a request's runtime-specific options for `fetch`. */
  constructor(initOf: (method: string) => object = () => ({})) {
    this.#initOf = initOf;
  }

  async send(request: TransportRequest): Promise<TransportResponse> {
    const { method, endpoint, path, body, signal } = request;
    const { [WRITE_ID_HEADER]: writeId, ...headers } = request.headers;
    const accept = writeId === undefined ? ACCEPT : `${ACCEPT}; write-id=${writeId.replaceAll(" ", "+")}`;
    const response = await fetch(endpoint + path, {
      ...this.#initOf(method),
      method,
      headers: { ...headers, accept },
      body,
      signal,
      redirect: "manual",
      // Browsers would also make identical watches wait for each other's cache entry.
      cache: "no-store",
    });
    if (isIndexHidden(path, response)) {
      await response.body?.cancel();
      throw new ClientError(
        "E_CONFIG",
        `${endpoint} does not expose X-Etcd-Index to this origin, so the client cannot watch it`,
      );
    }
    return {
      status: response.status,
      header: (name) => response.headers.get(name),
      body: chunksOf(response.body),
    };
  }

  /** Does nothing, because the runtime owns the connections. */
  close(): Promise<void> {
    return Promise.resolve();
  }
}

/** Returns whether any TLS option is set. */
export function hasTls(tls: TlsOptions | null): boolean {
  return (tls?.ca ?? tls?.cert ?? tls?.key) !== undefined;
}

/** Returns the error for a client option that fetch cannot apply. */
export function unsupported(option: "tls" | "dispatcher"): ClientError {
  return new ClientError("E_CONFIG", `the ${option} option is not supported by this runtime's fetch`);
}

/** Returns whether CORS hides the index of a watch, which would then miss or repeat events. */
function isIndexHidden(path: string, { type, ok, headers }: Response): boolean {
  return type === "cors" && ok && /[?&]wait=true/.test(path) && !headers.has("x-etcd-index");
}

/** Iterates over a body. Safari's streams are not async iterable. */
async function* chunksOf(body: ReadableStream<Uint8Array> | null): AsyncGenerator<Uint8Array, void, void> {
  if (body === null) return;
  const reader = body.getReader();
  for (let step = await reader.read(); !step.done; step = await reader.read()) {
    let isAbandoned = true;
    try {
      yield step.value;
      isAbandoned = false;
    } finally {
      // Cancelling rejects if the stream has failed meanwhile, which no longer matters to the reader.
      if (isAbandoned) await Promise.allSettled([reader.cancel()]);
    }
  }
}
