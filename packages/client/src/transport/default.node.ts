// The default transport on Node.js and Deno. package.json selects a `default.*.ts` file for each runtime.
//
// Deno uses undici because its fetch (2.9.6) silently resends any write whose reused connection breaks.

import { ClientError } from "../errors.ts";
import type { Sender, SenderOptions } from "./sender.ts";

/** The first version that undici supports. */
const OLDEST_NODE = "20.18.1";

/**
 * Returns a function that loads undici. Loading waits for the first request, because undici dominates the
 * startup time of a short-lived program.
 *
 * @throws {ClientError} E_CONFIG if Node.js is too old
 */
export function defaultSender(options: SenderOptions): () => Promise<Sender> {
  const node = nodeVersion();
  if (node !== null && isOlder(node, OLDEST_NODE)) {
    throw new ClientError(
      "E_CONFIG",
      `the kv client needs Node.js ${OLDEST_NODE} or later, and this is ${node}`,
    );
  }
  // Its optimized Buffer.write encodes "é" as Latin-1.
  if (node === "22.7.0") {
    throw new ClientError("E_CONFIG", "Node.js 22.7.0 corrupts non-ASCII text: install a later version");
  }
  return async () => {
    const { UndiciTransport } = await import("./node/undici-transport.ts");
    return new UndiciTransport(options);
  };
}

function nodeVersion(): string | null {
  try {
    return process.versions.node ?? null;
  } catch {
    return null; // The runtime only imitates Node.js.
  }
}

function isOlder(version: string, other: string): boolean {
  const others = other.split(".").map(Number);
  const differences = version.split(".").map((part, i) => Number.parseInt(part, 10) - (others[i] ?? 0));
  return (differences.find((difference) => difference !== 0) ?? 0) < 0;
}
