import { expect, test } from "vitest";
import { RpcError, RpcStatus } from "../etcd/errors.ts";
import { EtcdErrorLog } from "./write-errors.ts";

test("logs each authentication error once, with a hint, and ignores other errors", () => {
  const reported: unknown[] = [];
  const errorLog = new EtcdErrorLog({ warn: (_message, fields) => void reported.push(fields) });

  errorLog.report(new RpcError(RpcStatus.Unavailable, "lost the connection to etcd"));
  errorLog.report(new Error("another"));
  for (let i = 0; i < 3; i++) {
    errorLog.report(new RpcError(RpcStatus.InvalidArgument, "etcdserver: user name is empty"));
  }

  expect(reported).toEqual([
    { code: "etcd-access-denied", reason: expect.stringMatching(/user name is empty.*--gateway-user/) },
  ]);

  errorLog.report(new RpcError(RpcStatus.InvalidArgument, "etcdserver: authentication failed"));
  expect(reported).toHaveLength(2);
});

test("logs an exceeded quota once", () => {
  const reported: unknown[] = [];
  const errorLog = new EtcdErrorLog({ warn: (_message, fields) => void reported.push(fields) });

  for (let i = 0; i < 3; i++)
    errorLog.report(new RpcError(RpcStatus.ResourceExhausted, "etcdserver: mvcc: database space exceeded"));

  expect(reported).toStrictEqual([{ code: "etcd-no-space" }]);
});
