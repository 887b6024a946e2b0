// Maps errors to etcdctl's error output and exit codes.

import { ClientError, EtcdError, EtcdErrorCode } from "@kv/client";
import type { Attempt } from "@kv/client";
import { isCode, isRetryable } from "@kv/client/internal";
import { KvctlError, failure } from "./kvctl-error.ts";
import { ExitCode } from "./exit-codes.ts";

/**
 * The error format of a command: `keys` adds an "Error:" prefix and details; `members` prints one bare line.
 */
export type FailureStyle = "keys" | "members";

export interface Failure {
  readonly text: string;
  readonly exitCode: ExitCode;
}

/** What a message calls the cluster. See `productOf`. */
export type Product = "etcd" | "kv";

/** Formats `error` for the user. Rethrows unexpected errors, which indicate a bug. */
export function describeFailure(error: unknown, style: FailureStyle, product: Product): Failure {
  if (error instanceof KvctlError) return { text: lines(error.message), exitCode: error.exitCode };
  if (style === "members") return { text: lines(bareMessage(error, product)), exitCode: ExitCode.Failed };
  const reasons = attemptsOf(error) === null ? [] : [...reasonsOf(error), ""];
  const isInvalidKey = error instanceof ClientError && error.code === "E_CONFIG" && error.key !== null;
  return {
    text: lines(`Error:  ${bareMessage(error, product)}`, ...reasons),
    exitCode: isInvalidKey ? ExitCode.Failed : ExitCode.ServerError,
  };
}

/** Returns one line per failed endpoint, or nothing if the error is not an endpoint failure. */
export function reasonsOf(error: unknown): readonly string[] {
  const attempts = attemptsOf(error instanceof KvctlError ? error.cause : error) ?? [];
  return attempts.map((attempt, number) => `error #${number}: ${attempt.message}`);
}

/** Returns a one-line description of `error`. Rethrows unexpected errors. */
export function bareMessage(error: unknown, product: Product = "kv"): string {
  if (isDeadline(error)) return "context deadline exceeded";
  if (attemptsOf(error) !== null) return `client: ${product} cluster is unavailable or misconfigured`;
  if (
    error instanceof EtcdError &&
    error.rejection !== undefined &&
    (error.status >= 500 || error.rejection === "quota")
  )
    return `request rejected (${error.rejection})${error.etcdCause === "" ? "" : `: ${error.etcdCause}`}`;
  if (error instanceof EtcdError && error.errorCode !== null) {
    const index = error.index === null ? "" : ` [${error.index}]`;
    return `${error.errorCode}: ${error.message} (${error.etcdCause})${index}`;
  }
  if (error instanceof EtcdError || error instanceof ClientError || error instanceof KvctlError)
    return error.message;
  throw error;
}

/** Adds the directory, which ends with a slash, to a permission error. Returns other errors unchanged. */
export function withDeniedDirectory(
  error: unknown,
  directory: string,
  access: "read" | "read and write",
  suffix = "",
): unknown {
  if (!isCode(error, EtcdErrorCode.Unauthorized)) return error;
  return failure(
    `${bareMessage(error)}\nThis command needs a user with ${access} permission for ${directory}*${suffix}`,
    error,
  );
}

/** Reports whether no endpoint was reachable, as opposed to an endpoint sending a bad response. */
export function isConnectionFailure(error: unknown): boolean {
  return error instanceof ClientError && ["E_UNREACHABLE", "E_CONNECTION", "E_TIMEOUT"].includes(error.code);
}

/**
 * Whether an https endpoint closed the connection without a response. A Node.js server rejects a client
 * certificate this way: it sends no TLS alert.
 */
export function isClosedByTlsServer(error: unknown): boolean {
  const attempts = error instanceof ClientError ? error.attempts : [];
  return attempts.some(({ endpoint, code }) => code === "E_CONNECTION" && endpoint.startsWith("https:"));
}

/** Returns the failed attempts if all endpoints failed, and null for other errors. */
export function attemptsOf(error: unknown): readonly Attempt[] | null {
  if (error instanceof EtcdError) return isOutage(error) ? error.attempts : null;
  return error instanceof ClientError && isConnectionFailure(error) ? error.attempts : null;
}

function isOutage({ rejection, outcomeUnknown, status }: EtcdError): boolean {
  return rejection === undefined ? outcomeUnknown && status >= 500 : rejection === "unavailable";
}

/** Reports whether a retry may succeed, by the client's rule. A full store or an exceeded quota is not temporary. */
export function isTemporary(error: unknown): error is Error {
  return error instanceof KvctlError ? error.code === "E_AWAY" : isRetryable(error);
}

/** Reports whether a command failed because no member could serve it. */
export function isUnavailable(error: unknown): boolean {
  const cause = error instanceof KvctlError && error.cause !== undefined ? error.cause : error;
  return isDeadline(cause) || isTemporary(cause);
}

/** Reports whether --total-timeout expired. */
export function isDeadline(error: unknown): boolean {
  return error instanceof DOMException && error.name === "TimeoutError";
}

/** Reports whether a write that failed with `error` may have been applied, or may still be applied. */
export function isOutcomeUnknown(error: unknown): boolean {
  const cause = error instanceof KvctlError ? error.cause : error;
  return (
    isDeadline(cause) ||
    ((cause instanceof ClientError || cause instanceof EtcdError) && cause.outcomeUnknown)
  );
}

/** Maps client and server errors to null, because probes are expected to fail. */
export function nullOnFailure(error: unknown): null {
  if (error instanceof ClientError || error instanceof EtcdError) return null;
  throw error;
}

function lines(...texts: readonly string[]): string {
  return texts.map((text) => `${text}\n`).join("");
}
