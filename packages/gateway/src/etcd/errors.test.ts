import { expect, test } from "vitest";
import { rpcErrorOf } from "./errors.ts";

// Statuses and messages are those of etcd's rpctypes/error.go and v3rpc/util.go.
test.each([
  ["3.4", 2, "context deadline exceeded", false],
  ["3.5", 2, "rangeKeys: context cancelled: context deadline exceeded", false],
  ["3.7", 4, "context deadline exceeded", false],
  ["3.4", 2, "context canceled", false],
  ["3.4", 2, "etcdserver: request cancelled", false],
  ["3.7", 1, "etcdserver: request canceled", false],
  ["3.7", 1, "etcdserver: watch canceled", false],
  ["3.4", 14, "etcdserver: not capable", true],
  ["3.7", 9, "etcdserver: not capable", true],
  ["3.7", 9, "etcdserver: rpc not supported for learner", true],
  ["3.7", 2, "etcdserver: too many requests", true],
  ["3.7", 2, "raft proposal dropped", true],
])(
  "etcd %s: status %i with %j is transient; a write may be retried: %s",
  (_version, status, message, mayRetry) => {
    expect(rpcErrorOf(status, message)).toMatchObject({ isTransient: true, isWithoutEffect: mayRetry });
  },
);

test.each([
  [2, "auth: revision in header is old"],
  [3, "etcdserver: revision of auth store is old"],
])("status %i with %j calls for a new token", (status, message) => {
  expect(rpcErrorOf(status, message).isTokenRejected).toBe(true);
});

test.each([
  [7, "etcdserver: permission denied"],
  [3, "etcdserver: authentication failed, invalid user ID or password"],
  [15, "etcdserver: corrupt cluster"],
])("status %i with %j is permanent", (status, message) => {
  expect(rpcErrorOf(status, message).isTransient).toBe(false);
});
