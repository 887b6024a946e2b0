// The status codes of gRPC.

/**
 * The gRPC status codes that kv uses. etcd's Go client repeats every call that gets CANCELLED or DEADLINE_EXCEEDED, even
 * a write. So never add the first, and use the second only in `failoverError`.
 */
export const GrpcStatus = {
  Unknown: 2,
  InvalidArgument: 3,
  DeadlineExceeded: 4,
  NotFound: 5,
  PermissionDenied: 7,
  ResourceExhausted: 8,
  FailedPrecondition: 9,
  OutOfRange: 11,
  Unimplemented: 12,
  Internal: 13,
  Unavailable: 14,
  Unauthenticated: 16,
} as const;

export type GrpcStatus = (typeof GrpcStatus)[keyof typeof GrpcStatus];
