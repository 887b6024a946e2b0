// The default transport in browsers, workers and any runtime without a `default.*.ts` file of its own.

import { FetchTransport, hasTls, unsupported } from "./fetch-transport.ts";
import { senderOf } from "./sender.ts";
import type { Sender, SenderOptions } from "./sender.ts";

/**
 * Returns a function that opens the fetch transport.
 *
 * @throws {ClientError} E_CONFIG for an option that fetch cannot apply
 */
export function defaultSender({ dispatcher, tls }: SenderOptions): () => Promise<Sender> {
  if (dispatcher !== null) throw unsupported("dispatcher");
  if (hasTls(tls)) throw unsupported("tls");
  const sender = senderOf(new FetchTransport());
  return () => Promise.resolve(sender);
}
