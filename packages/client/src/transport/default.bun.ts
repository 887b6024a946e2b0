// The default transport on Bun, which replaces undici with a stub. Its fetch accepts TLS options.

import { FetchTransport, hasTls, unsupported } from "./fetch-transport.ts";
import { normalizePem } from "./node/pem.ts";
import { senderOf } from "./sender.ts";
import type { Sender, SenderOptions } from "./sender.ts";

/**
 * Returns a function that opens the fetch transport.
 *
 * @throws {ClientError} E_CONFIG for a dispatcher
 */
export function defaultSender({ dispatcher, tls }: SenderOptions): () => Promise<Sender> {
  if (dispatcher !== null) throw unsupported("dispatcher");
  const [ca, cert, key] = [tls?.ca, tls?.cert, tls?.key].map((pem) =>
    pem === undefined ? undefined : normalizePem(pem),
  );
  // The client has its own timeouts, and a watch can idle for hours.
  const init = { timeout: false, ...(hasTls(tls) ? { tls: { ca, cert, key } } : {}) };
  // Bun 1.4.5 resends a PUT or DELETE if a reused connection breaks, so each write gets a new connection.
  const forWrites = { ...init, keepalive: false };
  const initOf = (method: string): object => (method === "GET" || method === "HEAD" ? init : forWrites);
  const sender = senderOf(new FetchTransport(initOf));
  return () => Promise.resolve(sender);
}
