// The default transport on Node.js and Deno. package.json selects a `default.*.ts` file for each runtime.
//
// Deno uses undici because its fetch (2.9.6) silently resends any write whose reused connection breaks.

import { ClientError } from "../errors.ts";
import type { Sender, SenderOptions } from "./sender.ts";

const OLDEST_NODE = 26;

/**
 * Returns a function that loads undici. Loading waits for the first request, because undici dominates the
 * startup time of a short-lived program.
 *
 * @throws {ClientError} E_CONFIG if Node.js is too old
 */
export function defaultSender(options: SenderOptions): () => Promise<Sender> {
  const node = nodeVersion();
  if (node !== null && Number.parseInt(node, 10) < OLDEST_NODE) {
    throw new ClientError(
      "E_CONFIG",
      `the kv client needs Node.js ${OLDEST_NODE} or later, and this is ${node}`,
    );
  }
  return async () => {
    const { UndiciTransport } = await import("./node/undici-transport.ts");
    return new UndiciTransport(options);
  };
}

function nodeVersion(): string | null {
  try {
    return "deno" in process.versions ? null : (process.versions.node ?? null);
  } catch {
    return null; // The runtime only imitates Node.js.
  }
}
