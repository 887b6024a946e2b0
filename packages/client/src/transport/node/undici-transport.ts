// The transport for Node.js.

import { X509Certificate } from "node:crypto";
import { createSecureContext } from "node:tls";
import type { SecureContext, SecureContextOptions } from "node:tls";
import { checkServerIdentity } from "@kv/shared/tls-identity";
import { Agent } from "undici";
import { normalizePem } from "./pem.ts";
import { retryingConnector } from "./connector.ts";
import type { Opening } from "./connector.ts";
import { ClientError } from "../../errors.ts";
import { systemLookup } from "./dns-cache.ts";
import { connectionError } from "../transport.ts";
import type { Cancellation, OutgoingRequest, Sender, SenderOptions } from "../sender.ts";
import type { Dispatcher, TlsOptions, TransportResponse } from "../transport.ts";
import { ResponseHandler } from "./undici-response.ts";
import { SharedStreams } from "./shared-streams.ts";

/**
 * How long connections may keep breaking, as in a server restart, before an error mentions the client
 * certificate.
 */
const RESET_GRACE_MS = 2_000;

/** How many watch streams get a connection of their own. */
const DEDICATED_STREAMS = 16;

/**
 * Sends requests through an undici dispatcher. undici's timeouts are disabled because the client has its own.
 */
export class UndiciTransport implements Sender {
  readonly reportsSending = true;
  readonly #dispatcher: Dispatcher;
  readonly #isOwn: boolean;
  /**
   * Sockets that are still connecting. undici does not destroy them on close, and they keep the process
   * alive.
   */
  readonly #opening = new Set<Opening>();
  readonly #tls: ReturnType<typeof tlsConnectOptions>;
  /** When connections started breaking without a response, or null if none has since the last response. */
  #brokenSince: number | null = null;
  #hasResponse = false;
  readonly #sharedStreams: SharedStreams;
  /** The watch streams in flight over HTTP/1.1. */
  #dedicatedCount = 0;

  /** If `dispatcher` is given, it is used unchanged and the caller must close it. */
  constructor(options: SenderOptions) {
    this.#isOwn = options.dispatcher === null;
    this.#tls = this.#isOwn ? tlsConnectOptions(options.tls) : {};
    const connectOptions = {
      ...this.#tls,
      ...sharedContext(this.#tls),
      checkServerIdentity,
      lookup: systemLookup,
    };
    this.#sharedStreams = new SharedStreams(connectOptions);
    this.#dispatcher =
      options.dispatcher ??
      new Agent({
        connect: retryingConnector(this.#opening, {
          ...connectOptions,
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
  }

  send(request: OutgoingRequest, cancellation: Cancellation): Promise<TransportResponse> {
    const isStream = this.#isOwn && request.path.startsWith("/kv/watch?");
    return isStream ? this.#openStream(request, cancellation) : this.#dispatch(request, cancellation);
  }

  async #openStream(request: OutgoingRequest, cancellation: Cancellation): Promise<TransportResponse> {
    if (this.#dedicatedCount >= DEDICATED_STREAMS) {
      const response = await this.#sharedStreams.send(request, cancellation);
      if (response !== null) return response;
    }
    this.#dedicatedCount++;
    return this.#dispatch(request, cancellation, () => this.#dedicatedCount--);
  }

  #dispatch(
    request: OutgoingRequest,
    cancellation: Cancellation,
    onEnd?: () => void,
  ): Promise<TransportResponse> {
    const { endpoint: origin, path, method, headers, body, onSending } = request;
    return new Promise((resolve, reject) => {
      const onHead = (response: TransportResponse): void => {
        this.#brokenSince = null;
        this.#hasResponse = true;
        resolve(response);
      };
      const onFailure = (cause: unknown, isConnected: boolean): void => {
        // A proxy without backends closes before the handshake, so the certificate cannot be the cause.
        reject(
          (cancellation.isCancelled || !isConnected ? null : this.#certificateError(origin, cause)) ?? cause,
        );
      };
      const handler = new ResponseHandler({ onSending, onHead, onFailure, onEnd }, cancellation);
      if (!cancellation.isCancelled)
        this.#dispatcher.dispatch({ origin, path, method, headers, body }, handler);
    });
  }

  checkTls(): void {
    const { ca, cert, key } = this.#tls;
    try {
      if ((cert ?? key) !== undefined && !(cert && key)) throw new Error("cert and key must be set together");
      if (ca !== undefined) void new X509Certificate(ca);
      createSecureContext(this.#tls);
    } catch (cause) {
      throw new ClientError("E_CONFIG", `invalid TLS settings: ${connectionError(cause).message}`, { cause });
    }
  }

  /**
   * Returns an error if the client certificate may explain a closed connection. A Node.js server verifies the
   * certificate after the handshake and closes without an alert. So does a proxy without a backend, and the
   * error is therefore temporary unless the certificate has expired.
   */
  #certificateError(origin: string, cause: unknown): ClientError | null {
    const { code, message, outcomeUnknown } = connectionError(cause);
    if (code !== "E_CONNECTION" || !this.#isOwn || !origin.startsWith("https:")) return null;
    this.#brokenSince ??= performance.now();
    const isPersistent = performance.now() - this.#brokenSince >= RESET_GRACE_MS;
    if (this.#hasResponse && !isPersistent) return null;
    const explained = (isFinal: boolean, reason: string): ClientError =>
      new ClientError(isFinal ? "E_TLS" : code, `${message}${reason}`, { cause, outcomeUnknown });
    const { cert } = this.#tls;
    if (!cert)
      return this.#hasResponse ? null : explained(false, "; the server may require a client certificate");
    const { validTo, issuer } = new X509Certificate(cert);
    if (Date.parse(validTo) <= Date.now())
      return explained(true, `, and this client's certificate expired on ${validTo}`);
    const reason = `; the server may not trust the client certificate, issued by ${JSON.stringify(issuer)}`;
    return explained(false, reason);
  }

  async close(): Promise<void> {
    // Use destroy(), because close() would wait for pending watches.
    if (!this.#isOwn) return;
    this.#sharedStreams.close();
    await this.#dispatcher.destroy();
    for (const socket of this.#opening) socket.destroy();
  }
}

/**
 * Builds one TLS context for all connections, because parsing the certificates costs more than a failed connection.
 * Without `ca`, each connection builds its own, and so follows changes to the default trust store.
 */
function sharedContext(tls: SecureContextOptions): { secureContext?: SecureContext } {
  try {
    return tls.ca === undefined ? {} : { secureContext: createSecureContext(tls) };
  } catch {
    return {}; // Each connection then fails with this error.
  }
}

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
