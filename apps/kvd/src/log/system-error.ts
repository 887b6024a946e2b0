// Formats system errors in Go's wording, as they appear in etcd's log.

import { getSystemErrorMap } from "node:util";

/** Go's text for the errors that libuv words differently. */
const GO_TEXTS: Readonly<Record<string, string>> = {
  EADDRNOTAVAIL: "cannot assign requested address",
  ENOTFOUND: "no such host",
  EAI_AGAIN: "no such host",
};

/** An error from a system call. */
export type SystemError = NodeJS.ErrnoException & { readonly code: string };

export function isSystemError(error: unknown): error is SystemError {
  return error instanceof Error && "syscall" in error && "code" in error && typeof error.code === "string";
}

/** Returns the reason without the system call or path: `permission denied`. */
export function systemErrorReason(error: SystemError): string {
  return GO_TEXTS[error.code] ?? getSystemErrorMap().get(error.errno ?? 0)?.[1] ?? error.code;
}

/** Returns the system call, the path if any, and the reason: `open /a: permission denied`. */
export function systemErrorText(error: SystemError): string {
  const call = [error.syscall, error.path].filter((word) => word !== undefined).join(" ");
  return `${call}: ${systemErrorReason(error)}`;
}

/**
 * Formats a dial error as Go does: `dial tcp 127.0.0.1:2379: connect: connection refused`. Returns null for
 * other errors.
 */
export function dialErrorText(error: unknown): string | null {
  // A multi-address host produces one error per address.
  if (error instanceof AggregateError) return dialErrorText(error.errors[0]);
  if (!isSystemError(error)) return null;
  if (error.syscall === "connect" && "address" in error && "port" in error) {
    return `dial tcp ${String(error.address)}:${String(error.port)}: connect: ${systemErrorReason(error)}`;
  }
  if (error.syscall === "getaddrinfo" && "hostname" in error) {
    return `dial tcp: lookup ${String(error.hostname)}: ${systemErrorReason(error)}`;
  }
  return null;
}
