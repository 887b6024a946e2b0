// The default transport. Loaded with the first request only: undici costs more to load than all the rest
// of a short-lived program, and one that brings its own transport should not pay for it.

import { X509Certificate } from "node:crypto";
import { Agent } from "undici";
import type { Dispatcher } from "undici";
import { patientConnector } from "./connector.ts";
import type { Opening } from "./connector.ts";
import { ClientError } from "./errors.ts";
import { checkIdentity } from "./identity.ts";
import { systemLookup } from "./shared-lookup.ts";
import { connectionError } from "./transport.ts";
import type { TlsOptions, Transport, TransportRequest, TransportResponse } from "./transport.ts";

/** For so long connections may break by chance, as at a restart of the server, before the client's own certificate is blamed. */
const CHANCE_MS = 2_000;

/** Sends requests through an undici dispatcher; the timeouts are the client's, so undici's are off. */
export class UndiciTransport implements Transport {
  readonly tellsSending = true;
  readonly #dispatcher: Dispatcher;
  /** The same, and it tells when a request is written. */
  readonly #telling: Dispatcher;
  readonly #isOwn: boolean;
  /** Connections that are not there yet: undici leaves them behind when it ends, and they keep the process alive. */
  readonly #opening = new Set<Opening>();
  readonly #ownCertificate: string | Buffer | null;
  /** Since when connections break without an answer; null: none has since the last answer. */
  #brokenSince: number | null = Number.NEGATIVE_INFINITY;

  /** A given `dispatcher` is used as it is and stays the caller's to close. */
  constructor(options: { readonly dispatcher: Dispatcher | null; readonly tls: TlsOptions | null }) {
    this.#isOwn = options.dispatcher === null;
    this.#ownCertificate = (this.#isOwn && tlsConnectOptions(options.tls).cert) || null;
    this.#dispatcher =
      options.dispatcher ??
      new Agent({
        connect: patientConnector(this.#opening, {
          ...tlsConnectOptions(options.tls),
          checkServerIdentity: checkIdentity,
          lookup: systemLookup,
          // Over HTTP/2 undici sends a write again when a server that is about to close says that it has not read it, and
          // what waits for a stream may wait for ever.
          allowH2: false,
        }),
        // Here it says that requests need not wait for the first connection to tell whether the server speaks HTTP/2.
        allowH2: false,
        headersTimeout: 0,
        bodyTimeout: 0,
      });
    this.#telling = this.#dispatcher.compose(tellSending);
  }

  async send(request: TransportRequest): Promise<TransportResponse> {
    let isConnected = false;
    const options: TellingOptions = {
      origin: request.endpoint,
      path: request.path,
      method: request.method,
      headers: { ...request.headers },
      body: request.body,
      signal: request.signal,
      onSending: () => {
        isConnected = true;
        request.onSending?.();
      },
    };
    const answer = orAborted(this.#telling.request(options), request.signal).catch((cause: unknown) => {
      // A proxy that has no server closes before the handshake, when nobody has seen a certificate.
      throw (request.signal.aborted || !isConnected ? null : this.#refusal(cause)) ?? cause;
    });
    const { statusCode, headers, body } = await answer;
    this.#brokenSince = null;
    return {
      status: statusCode,
      header: (name) => {
        const value = headers[name];
        return (Array.isArray(value) ? value[0] : value) ?? null;
      },
      body,
    };
  }

  /**
   * A server in Node.js looks at the client's certificate behind the handshake, and closes without a word. Who has a
   * certificate that has run out, and gets nothing but closed connections, would otherwise try again for ever.
   */
  #refusal(cause: unknown): ClientError | null {
    const { code, message, outcomeUnknown } = connectionError(cause);
    if (code !== "E_CONNECTION") return null;
    this.#brokenSince ??= performance.now();
    if (this.#ownCertificate === null || performance.now() - this.#brokenSince < CHANCE_MS) return null;
    const { validTo } = new X509Certificate(this.#ownCertificate);
    if (Date.parse(validTo) > Date.now()) return null;
    const reason = `${message}, and this client's certificate has run out on ${validTo}`;
    return new ClientError("E_TLS", reason, { cause, outcomeUnknown });
  }

  async close(): Promise<void> {
    // Not close(): that would wait for watches that never end.
    if (!this.#isOwn) return;
    await this.#dispatcher.destroy();
    for (const socket of this.#opening) socket.destroy();
  }
}

/**
 * undici ends a request at once when it is under way, but not while it waits for a connection: ten seconds, when a host is
 * gone without a word. Such a request is not sent any more when the connection comes after all.
 */
async function orAborted<T>(answer: Promise<T>, signal: AbortSignal): Promise<T> {
  const { promise: aborted, reject } = Promise.withResolvers<never>();
  const abort = (): void => reject(signal.reason);
  signal.addEventListener("abort", abort, { once: true });
  if (signal.aborted) abort();
  try {
    return await Promise.race([answer, aborted]);
  } finally {
    signal.removeEventListener("abort", abort);
  }
}

interface TellingOptions extends Dispatcher.RequestOptions {
  readonly onSending: (() => void) | undefined;
}

/** undici begins a request when it has a connection for it, and hands the options on as they are. */
const tellSending: Dispatcher.DispatcherComposeInterceptor = (dispatch) => (options, handler) => {
  const { onSending } = options as Partial<TellingOptions>;
  const begin = handler.onRequestStart?.bind(handler);
  if (onSending !== undefined) {
    if (begin === undefined) onSending();
    else {
      handler.onRequestStart = (controller, context) => {
        onSending();
        begin(controller, context);
      };
    }
  }
  return dispatch(options, handler);
};

/** An authority that another one has signed counts by itself, as in clients written in Go. */
function tlsConnectOptions(tls: TlsOptions | null): {
  ca?: string;
  allowPartialTrustChain?: boolean;
  cert?: string;
  key?: string;
} {
  if (tls === null) return {};
  return {
    ...(tls.ca === undefined ? {} : { ca: pem(tls.ca), allowPartialTrustChain: true }),
    ...(tls.cert === undefined ? {} : { cert: pem(tls.cert) }),
    ...(tls.key === undefined ? {} : { key: pem(tls.key) }),
  };
}

/** `cat` joins files that lack their last line end, as Vault's do, and OpenSSL reads no further than to that place. */
function pem(value: string | Uint8Array): string {
  return Buffer.from(value).toString().replaceAll("----------BEGIN", "-----\n-----BEGIN");
}
