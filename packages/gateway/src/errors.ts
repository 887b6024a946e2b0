// The gateway's errors, and the translation of etcd's gRPC errors for v2 clients.

import { KvError, KvErrorCode } from "@kv/server/internal/txn";
import { ErrorCode, EtcdError } from "@kv/store";
import { RpcError, RpcStatus } from "./etcd/errors.ts";

/**
 * Why a gateway failed to start or a migration failed.
 *
 * - `E_KUBERNETES`: etcd holds Kubernetes data, including secrets, and no prefix is set.
 * - `E_REFUSED`: etcd rejected the gateway, for example because of its credentials.
 * - `E_PREFIX`: other gateways use a prefix and this one has none configured.
 * - `E_ETCD`: an etcd request failed during a migration.
 * - `E_MOVE`: another migration is running, or the cutover could not complete.
 */
export type GatewayErrorCode = "E_KUBERNETES" | "E_PREFIX" | "E_REFUSED" | "E_ETCD" | "E_MOVE";

/** An error that stops a gateway from starting or aborts a migration. */
export class GatewayError extends Error {
  override readonly name = "GatewayError";
  readonly code: GatewayErrorCode;

  constructor(code: GatewayErrorCode, message: string, options: { readonly cause?: unknown } = {}) {
    super(message, options);
    this.code = code;
  }
}

/** etcd gives both errors the status of any invalid argument, so only their text identifies them. */
const LIMIT_FLAGS = new Map([
  ["etcdserver: too many operations in txn request", "--max-txn-ops"],
  ["etcdserver: request is too large", "--max-request-bytes"],
]);

/** Returns error 602 if etcd rejected a request for its size, or null for other errors. */
export function limitErrorOf(error: unknown, subject: "request" | "transaction"): KvError | null {
  const flag = error instanceof RpcError ? LIMIT_FLAGS.get(reasonOf(error)) : undefined;
  if (flag === undefined) return null;
  return new KvError(KvErrorCode.LimitExceeded, `the ${subject} exceeds etcd's ${flag}; nothing was written`);
}

/**
 * Converts an `RpcError` to v2 error 300, and returns other errors unchanged. An oversized request gets error 210, as
 * on a member, so that clients do not retry it. Its `cause` is error 602, which the /kv/ routes return instead.
 */
export function etcdErrorOf(error: unknown): unknown {
  if (!(error instanceof RpcError)) return error;
  const reason = reasonOf(error).replace(/^etcdserver: /, "");
  const rejection = limitErrorOf(error, "request");
  const code = rejection === null ? ErrorCode.RaftInternal : ErrorCode.InvalidForm;
  const converted = new EtcdError(code, `etcdserver: ${reason}${hintFor(error)}`, 0);
  if (rejection !== null) converted.cause = rejection;
  return converted;
}

/** Returns a hint to append to etcd's authentication errors, or "" for other errors. */
export function hintFor({ status, message }: RpcError): string {
  if (status === RpcStatus.PermissionDenied) return ": the gateway's etcd user lacks the permission";
  return message.includes("user name is empty") ? ": etcd requires authentication; set --gateway-user" : "";
}

/**
 * Returns the error message, using etcd's wording if gRPC rejected an oversized request before etcd saw it.
 */
export function reasonOf({ message, isMessageTooLarge }: RpcError): string {
  return isMessageTooLarge ? "etcdserver: request is too large" : message;
}
