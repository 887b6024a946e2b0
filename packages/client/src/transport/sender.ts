// The internal form of a transport. It cancels requests without an AbortSignal, which is expensive
// to create and to listen to. Only transports that need a signal pay for one.

import type { Dispatcher, TlsOptions, Transport, TransportRequest, TransportResponse } from "./transport.ts";

/** A request without its signal. */
export type OutgoingRequest = Omit<TransportRequest, "signal">;

/** Like {@link Transport}, with a {@link Cancellation} in place of the signal. */
export interface Sender {
  readonly reportsSending: boolean;
  send(request: OutgoingRequest, cancellation: Cancellation): Promise<TransportResponse>;
  /** @throws {ClientError} E_CONFIG if no connection could be made with the TLS options */
  checkTls?(): void;
  close(): Promise<void>;
}

/** The client options that configure the default transport. */
export interface SenderOptions {
  readonly dispatcher: Dispatcher | null;
  readonly tls: TlsOptions | null;
}

/** Cancels one request. */
export class Cancellation {
  /** Called on cancellation. It belongs to the sender. */
  onCancel: (() => void) | null = null;
  #isCancelled = false;
  #controller: AbortController | null = null;

  get isCancelled(): boolean {
    return this.#isCancelled;
  }

  /** A signal that aborts on cancellation. It is created on first use. */
  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#isCancelled) this.#controller.abort();
    return this.#controller.signal;
  }

  /** Cancels the request. Idempotent. */
  readonly cancel = (): void => {
    if (this.#isCancelled) return;
    this.#isCancelled = true;
    this.#controller?.abort();
    this.onCancel?.();
  };
}

/** Adapts a transport that takes a signal. */
export function senderOf(transport: Transport): Sender {
  return {
    get reportsSending() {
      return transport.reportsSending === true;
    },
    send: (request, { signal }) => transport.send({ ...request, signal }),
    close: () => transport.close(),
  };
}
