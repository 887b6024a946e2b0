// Converts a member's errors to those of the v3 API.

import { ErrorCode, EtcdError } from "@kv/store";
import { KvError, KvErrorCode } from "../../errors/kv-error.ts";
import { fromBodyError, rejectionReasonOf } from "../../errors/rejection.ts";
import { etcdV3Error, GrpcStatus, V3Error } from "../../errors/v3-error.ts";

/** The HTTP status of each gRPC status, as etcd's gateway maps them. */
const HTTP_STATUSES: Readonly<Record<GrpcStatus, number>> = {
  [GrpcStatus.Unknown]: 500,
  [GrpcStatus.InvalidArgument]: 400,
  [GrpcStatus.DeadlineExceeded]: 504,
  [GrpcStatus.NotFound]: 404,
  [GrpcStatus.PermissionDenied]: 403,
  [GrpcStatus.ResourceExhausted]: 429,
  [GrpcStatus.FailedPrecondition]: 400,
  [GrpcStatus.OutOfRange]: 400,
  [GrpcStatus.Unimplemented]: 501,
  [GrpcStatus.Internal]: 500,
  [GrpcStatus.Unavailable]: 503,
  [GrpcStatus.Unauthenticated]: 401,
};

export function httpStatusOf({ status }: V3Error): number {
  return HTTP_STATUSES[status];
}

/** Returns null for an unexpected error. */
export function v3ErrorOf(cause: unknown): V3Error | null {
  const error = fromBodyError(cause);
  if (error instanceof V3Error) return error;
  if (!(error instanceof EtcdError || error instanceof KvError)) return null;
  const { errorCode, etcdCause } = error;
  if (errorCode === ErrorCode.Unauthorized) return etcdV3Error("permission-denied");
  if (errorCode === KvErrorCode.LeaseNotFound) return etcdV3Error("lease-not-found");
  const reason = rejectionReasonOf(error);
  if (reason === "overloaded") return etcdV3Error("too-many-requests");
  if (reason !== undefined && reason !== "unavailable")
    return new V3Error(GrpcStatus.ResourceExhausted, etcdCause);
  if (errorCode !== ErrorCode.RaftInternal)
    return new V3Error(GrpcStatus.InvalidArgument, `kv: ${error.message}: ${etcdCause}`);
  return new V3Error(GrpcStatus.Unavailable, etcdCause);
}

/** Reports whether a write that has failed with this error may still be applied. */
export function isOutcomeUnknown(error: unknown): boolean {
  return (
    error instanceof EtcdError &&
    error.errorCode === ErrorCode.RaftInternal &&
    rejectionReasonOf(error) === undefined
  );
}
