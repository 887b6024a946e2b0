// What a client shares with its views: the endpoints, the transport, the write session and what is known of the server.

import { defaultSender } from "#default-transport";
import { requestLimitsOf } from "./client-options.ts";
import type { ClientOptions } from "./client-options.ts";
import { ClientError } from "./errors.ts";
import { HiddenKeySupport } from "./kv/hidden-keys.ts";
import { StreamSupport } from "./kv/stream-support.ts";
import { UnlistedKeyGuard } from "./kv/unlisted-keys.ts";
import { systemClock } from "./runtime/clock.ts";
import type { Clock } from "./runtime/clock.ts";
import { Credentials } from "./transport/credentials.ts";
import { Endpoints, endpointsOf } from "./transport/endpoints.ts";
import { Requester } from "./transport/requester.ts";
import { senderOf } from "./transport/sender.ts";
import type { Sender } from "./transport/sender.ts";
import type { TlsOptions } from "./transport/transport.ts";

/** One client's link to a cluster. It does not connect until the first request. */
export class ClusterConnection {
  readonly clock: Clock;
  readonly random: () => number;
  readonly endpoints: Endpoints;
  readonly requester: Requester;
  readonly streamSupport: StreamSupport;
  readonly hiddenKeys: HiddenKeySupport;
  readonly unlistedKeys: UnlistedKeyGuard | null;
  readonly #closed = new AbortController();
  #transport: Promise<Sender> | null;
  /** The TLS settings in use, or null if a custom transport or dispatcher has its own. */
  #tls: TlsOptions | null;

  constructor(options: ClientOptions) {
    const { clock = systemClock, random = Math.random, endpointOrder = "random" } = options;
    const { transport, dispatcher = null, tls = null } = options;
    const custom = transport === undefined ? null : Promise.resolve(senderOf(transport));
    this.#transport = custom;
    this.#tls = custom === null && dispatcher === null ? { ...tls } : null;
    const openTransport = custom === null ? defaultSender({ dispatcher, tls }) : () => custom;
    this.clock = clock;
    this.random = random;
    this.endpoints = new Endpoints(endpointsOf(options), { order: endpointOrder, random });
    if (tls !== null) this.endpoints.defaultToHttps();
    this.requester = new Requester({
      endpoints: this.endpoints,
      transport: () => (this.#transport ??= openTransport()),
      clock,
      random,
      ...requestLimitsOf(options),
      credentials: new Credentials(options.credentials, options.refreshCredentials),
      onRequest: options.onRequest ?? null,
      closed: this.closed,
    });
    this.streamSupport = new StreamSupport(this.requester);
    this.hiddenKeys = new HiddenKeySupport(this.requester, this.endpoints, options.onHiddenOmitted);
    this.unlistedKeys =
      options.allowUnlistedKeys === true ? null : new UnlistedKeyGuard(this.requester, this.hiddenKeys);
  }

  /** See `Client.closed`. */
  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  /** See `Client.setTls`. */
  async setTls(tls: TlsOptions): Promise<void> {
    if (this.#tls === null)
      throw new ClientError("E_CONFIG", "setTls cannot configure a custom transport or dispatcher");
    if ((tls.ca ?? tls.cert ?? tls.key) === undefined)
      throw new ClientError("E_CONFIG", "setTls needs ca, cert or key");
    const before = this.#tls;
    const { ca = before.ca, cert = before.cert, key = before.key } = tls;
    const sender = await defaultSender({ dispatcher: null, tls: { ca, cert, key } })();
    this.closed.throwIfAborted();
    if (this.#tls !== before) return this.setTls(tls); // Keep the settings of a concurrent call.
    sender.checkTls?.();
    this.#tls = { ca, cert, key };
    this.endpoints.defaultToHttps();
    // The previous transport needs no closing: its idle connections time out, and `close` cancels its requests.
    this.#transport = Promise.resolve(sender);
  }

  /** Cancels all calls and closes the transport. */
  async close(): Promise<void> {
    this.#closed.abort(new ClientError("E_CLOSED", "the client is closed"));
    // If the transport failed to load, every call has already reported that, and there is nothing to close.
    const transport = await this.#transport?.catch(() => null);
    await transport?.close();
  }
}
