// The default transport. It is loaded on the first request, because undici dominates the startup time of a
// short-lived program and is not needed with a custom transport.

import { X509Certificate } from "node:crypto";
import { Agent } from "undici";
import type { Dispatcher } from "undici";
import { normalizePem } from "./pem.ts";
import { retryingConnector } from "./connector.ts";
import type { Opening } from "./connector.ts";
import { ClientError } from "../errors.ts";
import { checkServerIdentity } from "./tls-identity.ts";
import { systemLookup } from "./dns-cache.ts";
import { connectionError } from "./transport.ts";
import type { TlsOptions, Transport, TransportRequest, TransportResponse } from "./transport.ts";

/**
 * How long connections may keep breaking, as in a server restart, before an expired client certificate is
 * blamed.
 */
const RESET_GRACE_MS = 2_000;

/**
 * Sends requests through an undici dispatcher. undici's timeouts are disabled because the client has its own.
 */
export class UndiciTransport implements Transport {
  readonly reportsSending = true;
  readonly #dispatcher: Dispatcher;
  /** The dispatcher with an interceptor that calls `onSending`. */
  readonly #reportingDispatcher: Dispatcher;
  readonly #isOwn: boolean;
  /**
   * Sockets that are still connecting. undici does not destroy them on close, and they keep the process
   * alive.
   */
  readonly #opening = new Set<Opening>();
  readonly #ownCertificate: string | Buffer | null;
  /** When connections started breaking without a response, or null if none has since the last response. */
  #brokenSince: number | null = Number.NEGATIVE_INFINITY;

  /** If `dispatcher` is given, it is used unchanged and the caller must close it. */
  constructor(options: { readonly dispatcher: Dispatcher | null; readonly tls: TlsOptions | null }) {
    this.#isOwn = options.dispatcher === null;
    this.#ownCertificate = (this.#isOwn && tlsConnectOptions(options.tls).cert) || null;
    this.#dispatcher =
      options.dispatcher ??
      new Agent({
        connect: retryingConnector(this.#opening, {
          ...tlsConnectOptions(options.tls),
          checkServerIdentity,
          lookup: systemLookup,
          // Over HTTP/2, undici resends a write that a closing server reports as unread, and a request can
          // wait forever for a stream.
          allowH2: false,
        }),
        // At this level, the option stops requests from queueing until the first connection has negotiated a
        // protocol.
        allowH2: false,
        headersTimeout: 0,
        bodyTimeout: 0,
      });
    this.#reportingDispatcher = this.#dispatcher.compose(reportSending);
  }

  async send(request: TransportRequest): Promise<TransportResponse> {
    let isConnected = false;
    const options: ReportingOptions = {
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
    const reply = orAborted(this.#reportingDispatcher.request(options), request.signal).catch(
      (cause: unknown) => {
        // A proxy without backends closes before the handshake, so the certificate cannot be the cause.
        throw (request.signal.aborted || !isConnected ? null : this.#expiredCertificateError(cause)) ?? cause;
      },
    );
    const { statusCode, headers, body } = await reply;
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
   * Returns an E_TLS error if an expired client certificate explains a closed connection. A Node.js server
   * verifies the certificate after the handshake and closes without an alert, so the client would otherwise
   * retry forever.
   */
  #expiredCertificateError(cause: unknown): ClientError | null {
    const { code, message, outcomeUnknown } = connectionError(cause);
    if (code !== "E_CONNECTION") return null;
    this.#brokenSince ??= performance.now();
    if (this.#ownCertificate === null || performance.now() - this.#brokenSince < RESET_GRACE_MS) return null;
    const { validTo } = new X509Certificate(this.#ownCertificate);
    if (Date.parse(validTo) > Date.now()) return null;
    const reason = `${message}, and this client's certificate expired on ${validTo}`;
    return new ClientError("E_TLS", reason, { cause, outcomeUnknown });
  }

  async close(): Promise<void> {
    // Use destroy(), because close() would wait for pending watches.
    if (!this.#isOwn) return;
    await this.#dispatcher.destroy();
    for (const socket of this.#opening) socket.destroy();
  }
}

/**
 * Rejects as soon as `signal` aborts. undici ignores an abort while it is connecting, which takes 10 s if the
 * host is down. It does not send the aborted request if the connection succeeds later.
 */
async function orAborted<T>(reply: Promise<T>, signal: AbortSignal): Promise<T> {
  const { promise: aborted, reject } = Promise.withResolvers<never>();
  const abort = (): void => reject(signal.reason);
  signal.addEventListener("abort", abort, { once: true });
  if (signal.aborted) abort();
  try {
    return await Promise.race([reply, aborted]);
  } finally {
    signal.removeEventListener("abort", abort);
  }
}

interface ReportingOptions extends Dispatcher.RequestOptions {
  readonly onSending: (() => void) | undefined;
}

/**
 * Calls `onSending` from `onRequestStart`, which undici invokes once it has a connection. undici passes
 * custom options through.
 */
const reportSending: Dispatcher.DispatcherComposeInterceptor = (dispatch) => (options, handler) => {
  const { onSending } = options as Partial<ReportingOptions>;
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

/** Converts the TLS options for Node.js. An intermediate CA is trusted on its own, as in Go clients. */
function tlsConnectOptions(tls: TlsOptions | null): {
  ca?: string;
  allowPartialTrustChain?: boolean;
  cert?: string;
  key?: string;
} {
  if (tls === null) return {};
  return {
    ...(tls.ca === undefined ? {} : { ca: normalizePem(tls.ca), allowPartialTrustChain: true }),
    ...(tls.cert === undefined ? {} : { cert: normalizePem(tls.cert) }),
    ...(tls.key === undefined ? {} : { key: normalizePem(tls.key) }),
  };
}
