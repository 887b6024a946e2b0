// When trying again is right, and when to: shared by watches and recipes.

import { isError } from "./any-error.ts";
import { pause } from "./clock.ts";
import type { Clock } from "./clock.ts";
import { ClientError, EtcdError } from "./errors.ts";
import type { Attempt } from "./errors.ts";

const BACKOFF_MIN_MS = 100;
const BACKOFF_MAX_MS = 5_000;

/** What waiting between two attempts needs. */
export interface RetryDeps {
  readonly clock: Clock;
  /** Uniform in [0, 1). */
  readonly random: () => number;
  /** Ends the waiting, too. */
  readonly closed?: AbortSignal;
}

/**
 * What is wrong with the server's certificate alone. An authority that this client does not know may be a new one, and a
 * server that refuses may refuse this client's certificate: both need the program to start again with other files.
 */
const MENDED_AT_SERVERS: ReadonlySet<unknown> = new Set([
  "CERT_HAS_EXPIRED",
  "CERT_NOT_YET_VALID",
  "ERR_TLS_CERT_ALTNAME_INVALID",
  "INVALID_CA",
  "INVALID_PURPOSE",
  "UNSPECIFIED",
]);

/** Also the server's own: an etcd 3 reads its files for each connection, and says this while they are being replaced. */
const FAILED_AT_SERVER = /alert internal error/;

/** Failures that somebody will mend at the servers; see {@link willPass}. */
const passing = new WeakSet<ClientError | EtcdError>();

/**
 * Says that a server that was asked has answered this client before, so the URL and its own certificates are right: the
 * certificate of the server has run out, or is being changed, or a proxy has lost the server. Without that it is a mistake in
 * the options, or in the URLs that members advertise, which nobody should wait for.
 *
 * @param known what became of asking those that have answered before; at least one
 */
export function willPass<E extends ClientError | EtcdError>(error: E, known: readonly Attempt[]): E {
  if (isOfServersCertificate(error) || isOfProxy(error) || isBesideOutage(error, known)) passing.add(error);
  return error;
}

/**
 * A cluster that changes to https advertises http as well. Who does not know its authority yet is served by the one, and
 * refuses the other each time that the first is out of order.
 */
function isBesideOutage(error: ClientError | EtcdError, known: readonly Attempt[]): boolean {
  return error instanceof ClientError && error.code === "E_TLS" && known.some(({ code }) => code !== "E_TLS");
}

function isOfServersCertificate(error: ClientError | EtcdError): boolean {
  const { cause } = error;
  if (!(error instanceof ClientError) || error.code !== "E_TLS" || !isError(cause)) return false;
  return MENDED_AT_SERVERS.has(Reflect.get(cause, "code")) || FAILED_AT_SERVER.test(cause.message);
}

/** A proxy that has no server, or no patience, has sent a page, or JSON with a message, as gateways for APIs do. */
function isOfProxy(error: ClientError | EtcdError): boolean {
  const status = error.attempts.at(-1)?.status;
  const isForeign = error instanceof EtcdError ? error.errorCode === null : error.code === "E_BAD_RESPONSE";
  return isForeign && isProxyStatus(status);
}

/**
 * What proxies answer themselves before a request has gone to any server: 404 without one, 429 with too much to do, 408 when the
 * request was slow to come, as from a process that stood still.
 */
export function isProxyStatus(status: number | null | undefined): boolean {
  return status === 404 || status === 408 || status === 429;
}

/** Whether the same request may succeed later: nobody could be reached, or who answered is out of order. */
export function isMendable(error: unknown): error is ClientError | EtcdError {
  if (error instanceof EtcdError) return error.status >= 500 || passing.has(error);
  if (!(error instanceof ClientError)) return false;
  if (passing.has(error)) return true;
  if (["E_UNREACHABLE", "E_TIMEOUT", "E_CONNECTION"].includes(error.code)) return true;
  // A proxy in front of the members says in its own words that it reaches none.
  return error.code === "E_BAD_RESPONSE" && (error.attempts.at(-1)?.status ?? 0) >= 500;
}

/** Doubles from the minimum to the maximum; half of it is random, so that clients do not return in step. */
export function backoffMs(failures: number, random: () => number): number {
  const full = Math.min(BACKOFF_MIN_MS * 2 ** (failures - 1), BACKOFF_MAX_MS);
  return full / 2 + (full / 2) * random();
}

/**
 * Repeats a call until it is answered, backing off in between.
 *
 * Only for calls that may be carried out twice: reads, and writes whose second run changes nothing.
 *
 * @throws what trying again cannot mend
 * @throws signal.reason
 */
export async function insist<T>(
  deps: RetryDeps,
  signal: AbortSignal | undefined,
  call: () => Promise<T>,
): Promise<T> {
  const ended = [signal, deps.closed].filter((one) => one !== undefined);
  for (let failures = 1; ; failures++) {
    try {
      return await call();
    } catch (error) {
      if (!isMendable(error)) throw error;
    }
    await pause(deps.clock, backoffMs(failures, deps.random), ended);
  }
}
