// The retry policy and backoff, shared by requests, watches and recipes.

import { shared } from "../brand.ts";
import { isError } from "../is-error.ts";
import { pause } from "../clock.ts";
import type { Clock } from "../clock.ts";
import { ClientError, EtcdError } from "../errors.ts";
import type { Attempt } from "../errors.ts";

const BACKOFF_MIN_MS = 100;
const BACKOFF_MAX_MS = 5_000;

/** The dependencies for backing off between attempts. */
export interface RetryDeps {
  readonly clock: Clock;
  /** Uniform in [0, 1). */
  readonly random: () => number;
  /** Cancels the backoff when the client closes. */
  readonly closed?: AbortSignal;
}

/**
 * TLS errors that renewing the server's certificate fixes. An unknown CA and a rejected client certificate
 * are excluded, because they require restarting the client with new files.
 */
const SERVER_CERTIFICATE_ERRORS: ReadonlySet<unknown> = new Set([
  "CERT_HAS_EXPIRED",
  "CERT_NOT_YET_VALID",
  "ERR_TLS_CERT_ALTNAME_INVALID",
  "INVALID_CA",
  "INVALID_PURPOSE",
  "UNSPECIFIED",
]);

/**
 * The alert that etcd 3 sends while its certificate files are being replaced. It reads them for each
 * connection.
 */
const FAILED_AT_SERVER = /alert internal error/;

/** Errors that {@link markTransient} has attributed to a temporary server-side problem. */
const transient = shared("transientErrors", new WeakSet<ClientError | EtcdError>());

/**
 * Marks a certificate or proxy error as retryable. Call this only if an attempted endpoint has worked before,
 * which proves that its URL and the client's TLS files are correct. On first contact, the same errors
 * indicate a misconfiguration and should fail immediately.
 *
 * @param known the attempts on endpoints that have worked before, at least one
 */
export function markTransient<E extends ClientError | EtcdError>(error: E, known: readonly Attempt[]): E {
  if (isServerCertificateError(error) || isProxyError(error) || coincidesWithOutage(error, known))
    transient.add(error);
  return error;
}

/**
 * Returns whether a TLS error coincides with an outage of a working endpoint. A cluster that is migrating to
 * https advertises both schemes. A client without the new CA uses http, and hits the TLS error whenever that
 * is down.
 */
function coincidesWithOutage(error: ClientError | EtcdError, known: readonly Attempt[]): boolean {
  return error instanceof ClientError && error.code === "E_TLS" && known.some(({ code }) => code !== "E_TLS");
}

function isServerCertificateError(error: ClientError | EtcdError): boolean {
  const { cause } = error;
  if (!(error instanceof ClientError) || error.code !== "E_TLS" || !isError(cause)) return false;
  return SERVER_CERTIFICATE_ERRORS.has(Reflect.get(cause, "code")) || FAILED_AT_SERVER.test(cause.message);
}

/** Returns whether the error is a proxy's own response: an error page, or an API gateway's JSON message. */
function isProxyError(error: ClientError | EtcdError): boolean {
  const status = error.attempts.at(-1)?.status;
  const isForeign = error instanceof EtcdError ? error.errorCode === null : error.code === "E_BAD_RESPONSE";
  return isForeign && isProxyStatus(status);
}

/**
 * Returns whether proxies use this status for requests that they did not forward: 404 if there is no backend,
 * 429 if overloaded, and 408 if the request arrived slowly, as from a paused process.
 */
export function isProxyStatus(status: number | null | undefined): boolean {
  return status === 404 || status === 408 || status === 429;
}

/** Returns whether every endpoint rejected the request with status 501, as a read-only proxy does for writes. */
export function isUnsupported(attempts: readonly Attempt[]): boolean {
  return attempts.every(({ status }) => status === 501);
}

/**
 * Returns whether the same request may succeed later, because the server was unreachable or temporarily
 * failing.
 */
export function isRetryable(error: unknown): error is ClientError | EtcdError {
  if (isRejection(error)) return !isOverLimit(error);
  if (error instanceof EtcdError) return error.outcomeUnknown || transient.has(error);
  if (!(error instanceof ClientError)) return false;
  if (transient.has(error)) return true;
  if (["E_UNREACHABLE", "E_TIMEOUT", "E_CONNECTION"].includes(error.code)) return true;
  if (error.code !== "E_BAD_RESPONSE" || isUnsupported(error.attempts)) return false;
  // Any other 5xx without an etcd error body comes from a proxy that cannot reach any member.
  return (error.attempts.at(-1)?.status ?? 0) >= 500;
}

function isRejection(error: unknown): error is EtcdError & { readonly rejection: string } {
  return error instanceof EtcdError && error.rejection !== undefined;
}

/** Returns whether a request hit a limit that all members enforce, such as the memory budget or a quota. */
export function isOverLimit(error: unknown): boolean {
  return isRejection(error) && error.rejection !== "overloaded" && error.rejection !== "unavailable";
}

/** Returns the error for a call whose earlier attempt may have been applied. A rejection covers only its own attempt. */
export function afterUnknownOutcome<E>(error: E): E | EtcdError {
  if (!isRejection(error)) return error;
  // oxlint-disable-next-line typescript/no-misused-spread -- the fields of the error are the constructor's arguments
  return new EtcdError({ ...error, message: error.message, outcomeUnknown: true });
}

/** Returns whether a request timed out, in the client or in a proxy. */
export function isTimeout(error: ClientError | EtcdError): boolean {
  return (
    error instanceof ClientError && (error.code === "E_TIMEOUT" || error.attempts.at(-1)?.status === 504)
  );
}

/** Returns an exponential backoff delay. Half of it is jitter, so that clients do not retry in lockstep. */
export function backoffMs(failures: number, random: () => number): number {
  const full = Math.min(BACKOFF_MIN_MS * 2 ** (failures - 1), BACKOFF_MAX_MS);
  return full / 2 + (full / 2) * random();
}

/**
 * Retries `call` with backoff until it succeeds. Use it only for reads and idempotent writes.
 *
 * @throws any error that is not retryable
 * @throws signal.reason
 */
export async function retry<T>(
  deps: RetryDeps,
  signal: AbortSignal | undefined,
  call: () => Promise<T>,
): Promise<T> {
  const ended = [signal, deps.closed].filter((one) => one !== undefined);
  let mayBeApplied = false;
  for (let failures = 1; ; failures++) {
    try {
      return await call();
    } catch (error) {
      if (!isRetryable(error)) throw mayBeApplied ? afterUnknownOutcome(error) : error;
      mayBeApplied ||= error.outcomeUnknown;
    }
    await pause(deps.clock, backoffMs(failures, deps.random), ended);
  }
}
