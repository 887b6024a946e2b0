import { ErrorCode, EtcdError } from "@kv/store";
import { expect, test } from "vitest";
import { rejection } from "../../errors/rejection.ts";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { bodyOf, fakeRequest } from "../../../test/support/http/fake-request.ts";
import { MemoryServer } from "../../../test/support/http/memory-server.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";

const TIMEOUT = new EtcdError(ErrorCode.RaftInternal, "timed out", 0);
const WRITE = { writes: [{ op: "set", key: "/a", value: "1" }] };

test.each([
  [WRITE, TIMEOUT, "timed out; the write may still be applied"],
  [{ reads: [{ key: "/a" }] }, TIMEOUT, "timed out"],
  [WRITE, rejection("quota", "/a is full"), "request rejected (quota): /a is full"],
])("the message of error 300 says what happened to %j", async (txn, error, message) => {
  const fail = (): Promise<never> => Promise.reject(error);
  const server = Object.assign(new MemoryServer(() => 0n), {
    readBarrier: fail,
    txn: {
      read: (): never => {
        throw error;
      },
      commit: fail,
    },
  });
  const handler = checkedHandler(server, { now: () => 0n, logger: silentLogger });
  const options = { headers: { "content-type": "application/json" }, body: JSON.stringify(txn) };

  const response = await handler(fakeRequest("POST", "/kv/txn", options));

  expect(JSON.parse(await bodyOf(response))).toEqual({
    errorCode: 300,
    message,
    cause: error.etcdCause,
    index: 0,
  });
});
