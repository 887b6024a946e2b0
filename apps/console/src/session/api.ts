// The client for the member that served the page, and the text of its errors.

import { Client, EtcdError, EtcdErrorCode, KvError, type JsonRequestOptions } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { PageTransport } from "./transport.ts";

export { EtcdErrorCode as Code, isCode };

/** A search of a million keys can take this long. Large bodies take longer, so only the headers are timed. */
const TIMEOUT_MS = 30_000;
/** A write is repeated across a leader election, but not for so long that its dialog seems to hang. */
const WRITE_DEADLINE_MS = 3_000;
const DETAIL_UNITS = 400;

let current: Client | null = null;

/** Returns the client with the current credentials. */
export function client(): Client {
  return (current ??= clientFor(null));
}

/** Sets the `Authorization` header for later calls. Null removes it. */
export function authorize(header: string | null): void {
  current = clientFor(header);
}

/** Creates a client, which needs no closing. Its reads are local, so that they also work without a quorum. */
export function clientFor(authorization: string | null): Client {
  return new Client({
    endpoints: [new URL(globalThis.location.href).origin],
    transport: new PageTransport(authorization),
    consistency: "stale",
    allowUnlistedKeys: true,
    timeoutMs: TIMEOUT_MS,
    timeoutCovers: "head",
    writeDeadlineMs: WRITE_DEADLINE_MS,
    responseLimitBytes: Number.POSITIVE_INFINITY,
  });
}

/** Sends a request to a route for which the client has no method, and trusts the type of its response. */
export async function requestJson<T>(
  path: string,
  options: JsonRequestOptions & {
    readonly method?: "POST" | "PUT" | "DELETE";
    readonly client?: Client;
  } = {},
): Promise<T> {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the console and its server are one build
  return (await (options.client ?? client()).request(options.method ?? "GET", path, options)) as T;
}

/** An action that the console itself rejects. The message is for the user. */
export class ConsoleError extends Error {
  override readonly name = "ConsoleError";
}

/** Handles a rejection: returns null for a missing key, and rethrows other errors. */
export function ignoreNotFound(error: unknown): null {
  if (isCode(error, EtcdErrorCode.KeyNotFound)) return null;
  throw error;
}

/** Returns the error of a request or an action as a sentence. Rethrows other errors, which are bugs. */
export function messageOf(error: unknown): string {
  if (error instanceof ConsoleError) return error.message;
  if (!(error instanceof KvError)) throw error;
  const cause = error instanceof EtcdError && !error.message.includes(error.etcdCause) ? error.etcdCause : "";
  const text = `${error.message}${cause && ` (${cause})`}`.slice(0, DETAIL_UNITS);
  return `${text.replace(/^(?!https?:)./, (first) => first.toUpperCase())}.`;
}
