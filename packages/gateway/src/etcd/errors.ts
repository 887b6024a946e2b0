// Classifies the errors of etcd's gRPC API.

/** The gRPC status codes that the gateway handles. */
export const RpcStatus = {
  Ok: 0,
  Canceled: 1,
  Unknown: 2,
  InvalidArgument: 3,
  DeadlineExceeded: 4,
  PermissionDenied: 7,
  ResourceExhausted: 8,
  FailedPrecondition: 9,
  OutOfRange: 11,
  Unavailable: 14,
  Unauthenticated: 16,
} as const;

/** The status that each of etcd's messages stands for, if it arrives with status Unknown. */
const STATUS_BY_MESSAGE: readonly (readonly [RegExp, number])[] = [
  [/^etcdserver: .*required revision/, RpcStatus.OutOfRange],
  [/^etcdserver: .*(database space exceeded|too many requests)/, RpcStatus.ResourceExhausted],
  [/^etcdserver: invalid auth token/, RpcStatus.Unauthenticated],
  [/^etcdserver: (revision of auth store is old|user name is empty)/, RpcStatus.InvalidArgument],
  [/^auth: revision in header is old/, RpcStatus.InvalidArgument],
  [/^etcdserver: permission denied/, RpcStatus.PermissionDenied],
  [
    /^etcdserver: (no leader|leader changed|request timed out|server stopped|unhealthy)/,
    RpcStatus.Unavailable,
  ],
  [/context deadline exceeded$/, RpcStatus.DeadlineExceeded],
  [/(context|request|watch) cancell?ed$/, RpcStatus.Unavailable],
];

/** Errors that etcd returns before it applies a request. A leader drops proposals during a leadership transfer. */
const REJECTED_BEFORE_APPLY =
  /no leader|proposal dropped|not capable|not supported for learner|invalid auth token|revision (of auth store|in header) is old|too many requests/;

/**
 * Converts an error response to an `RpcError` whose status does not depend on etcd's version.
 *
 * | error                  | etcd 3.4                 | etcd 3.7           |
 * | ---------------------- | ------------------------ | ------------------ |
 * | deadline exceeded      | Unknown                  | DeadlineExceeded   |
 * | request canceled       | Unknown                  | Canceled           |
 * | not capable, learner   | Unavailable              | FailedPrecondition |
 * | auth revision is stale | Unknown (early releases) | InvalidArgument    |
 *
 * `etcd grpc-proxy` forwards all of etcd's messages with status Unknown.
 */
export function rpcErrorOf(status: number, message: string): RpcError {
  const isWithoutEffect = REJECTED_BEFORE_APPLY.test(message);
  return new RpcError(normalizeStatus(status, message), message, { isWithoutEffect });
}

function normalizeStatus(status: number, message: string): number {
  // This client never reads the status of a call that it cancels, so Canceled comes from a server that is stopping.
  if (status === RpcStatus.Canceled || /not capable|not supported for learner/.test(message))
    return RpcStatus.Unavailable;
  if (status !== RpcStatus.Unknown) return status;
  return STATUS_BY_MESSAGE.find(([pattern]) => pattern.test(message))?.[1] ?? status;
}

/** A failed call. The message is etcd's, if it sent one. */
export class RpcError extends Error {
  override readonly name = "RpcError";
  readonly code = "E_ETCD";
  readonly status: number;
  /** Whether the call certainly changed nothing and is therefore safe to retry. */
  readonly isWithoutEffect: boolean;

  constructor(
    status: number,
    message: string,
    options: { readonly isWithoutEffect?: boolean; readonly cause?: unknown } = {},
  ) {
    super(message, { cause: options.cause });
    this.status = status;
    this.isWithoutEffect = options.isWithoutEffect === true;
  }

  /** The requested revision has been compacted. */
  get isCompacted(): boolean {
    return this.status === RpcStatus.OutOfRange && this.message.includes("compacted");
  }

  /** etcd has not reached the requested revision. */
  get isFutureRevision(): boolean {
    return this.status === RpcStatus.OutOfRange && this.message.includes("future revision");
  }

  /** A put that keeps the current value named a missing key. etcd applied nothing. */
  get isKeyNotFound(): boolean {
    return this.message === "etcdserver: key not found";
  }

  /** gRPC rejected a request or response for its size. */
  get isMessageTooLarge(): boolean {
    return /message (larger than max|too large)/.test(this.message);
  }

  /** The database quota is exceeded. etcd accepts deletes but no puts or lease grants. */
  get isNoSpace(): boolean {
    return this.status === RpcStatus.ResourceExhausted && this.message.includes("space exceeded");
  }

  /**
   * The token has expired, predates a change of users, or is missing because authentication was disabled at
   * login.
   */
  get isTokenRejected(): boolean {
    return (
      (this.status === RpcStatus.Unauthenticated && this.message.includes("token")) ||
      (this.status === RpcStatus.InvalidArgument &&
        /revision (of auth store|in header) is old|user name is empty/.test(this.message))
    );
  }

  /** The gateway's credentials are missing, wrong or lack permission. */
  get isAuthError(): boolean {
    return (
      this.status === RpcStatus.PermissionDenied ||
      this.status === RpcStatus.Unauthenticated ||
      /user name is empty|authentication failed/.test(this.message)
    );
  }

  /** A login failed because authentication is disabled. */
  get isAuthOff(): boolean {
    return this.message.includes("authentication is not enabled");
  }

  /** Another endpoint may succeed. */
  get isEndpointError(): boolean {
    return this.status === RpcStatus.Unavailable || this.status === RpcStatus.DeadlineExceeded;
  }

  /** The same call may succeed later, without any change to the configuration. */
  get isTransient(): boolean {
    return this.isEndpointError || /too many requests|proposal dropped/.test(this.message);
  }
}

/** Rethrows everything except an `RpcError`. */
export function ignoreRpcError(error: unknown): void {
  if (!(error instanceof RpcError)) throw error;
}
