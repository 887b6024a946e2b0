// The errors of etcd's v3 API. Clients match both the status code and the text, so etcd's texts must not change.

import { GrpcStatus } from "@kv/http/internal/runtime";

export { GrpcStatus };

/** A failed v3 call. */
export class V3Error extends Error {
  override readonly name = "V3Error";
  readonly status: GrpcStatus;
  /** Which of etcd's errors this is, or null for one of kv's own. */
  readonly code: string | null;

  constructor(status: GrpcStatus, message: string, code: string | null = null) {
    super(message);
    this.status = status;
    this.code = code;
  }
}

const ETCD_ERRORS = {
  "empty-key": ["InvalidArgument", "key is not provided"],
  "key-not-found": ["InvalidArgument", "key not found"],
  "value-provided": ["InvalidArgument", "value is provided"],
  "lease-provided": ["InvalidArgument", "lease is provided"],
  "too-many-operations": ["InvalidArgument", "too many operations in txn request"],
  "duplicate-key": ["InvalidArgument", "duplicate key given in txn request"],
  "invalid-sort": ["InvalidArgument", "invalid sort option"],
  "too-large": ["InvalidArgument", "request is too large"],
  compacted: ["OutOfRange", "mvcc: required revision has been compacted"],
  "future-revision": ["OutOfRange", "mvcc: required revision is a future revision"],
  "lease-not-found": ["NotFound", "requested lease not found"],
  "lease-exists": ["FailedPrecondition", "lease already exists"],
  "ttl-too-large": ["OutOfRange", "too large lease TTL"],
  "permission-denied": ["PermissionDenied", "permission denied"],
  "user-empty": ["InvalidArgument", "user name is empty"],
  "user-exists": ["FailedPrecondition", "user name already exists"],
  "user-not-found": ["FailedPrecondition", "user name not found"],
  "role-empty": ["InvalidArgument", "role name is empty"],
  "role-exists": ["FailedPrecondition", "role name already exists"],
  "role-not-found": ["FailedPrecondition", "role name not found"],
  "role-not-granted": ["FailedPrecondition", "role is not granted to the user"],
  "permission-not-given": ["InvalidArgument", "permission not given"],
  "permission-not-granted": ["FailedPrecondition", "permission is not granted to the role"],
  "no-root-user": ["FailedPrecondition", "root user does not exist"],
  "no-root-role": ["FailedPrecondition", "root user does not have root role"],
  "invalid-auth-management": ["InvalidArgument", "invalid auth management"],
  "auth-failed": ["InvalidArgument", "authentication failed, invalid user ID or password"],
  "auth-not-enabled": ["FailedPrecondition", "authentication is not enabled"],
  "invalid-token": ["Unauthenticated", "invalid auth token"],
  "too-many-requests": ["ResourceExhausted", "too many requests"],
  stopped: ["Unavailable", "server stopped"],
  "no-leader": ["Unavailable", "no leader"],
  "not-leader": ["FailedPrecondition", "not leader"],
  "bad-transferee": ["FailedPrecondition", "bad leader transferee"],
  "member-not-found": ["NotFound", "member not found"],
  "member-exists": ["FailedPrecondition", "member ID already exist"],
  "member-bad-urls": ["InvalidArgument", "given member URLs are invalid"],
  "peer-url-exists": ["FailedPrecondition", "Peer URLs already exists"],
  "not-enough-started": ["Unknown", "re-configuration failed due to not enough started members"],
  "learner-not-ready": [
    "FailedPrecondition",
    "can only promote a learner member which is in sync with leader",
  ],
  unhealthy: ["Unavailable", "unhealthy cluster"],
} as const;

/** Returns one of etcd's errors. */
export function etcdV3Error(name: keyof typeof ETCD_ERRORS): V3Error {
  const [status, text] = ETCD_ERRORS[name];
  return new V3Error(GrpcStatus[status], `etcdserver: ${text}`, name);
}

export function isEtcdV3Error(error: unknown, name: keyof typeof ETCD_ERRORS): boolean {
  return error instanceof V3Error && error.code === name;
}
