import { expect, test } from "vitest";
import { RpcError, RpcStatus } from "../etcd/errors.ts";
import type { RangeRequest, RangeResponse } from "../etcd/messages.ts";
import { CompactionCheck } from "./compaction.ts";
import { Layout } from "../layout.ts";

/**
 * Returns the warnings from `checkCount` checks of an etcd at `revision` that has compacted up to
 * `compacted`.
 */
async function warnings(revision: number, compacted: number, checkCount = 1): Promise<readonly string[]> {
  const logged: string[] = [];
  const client = {
    async range(request: RangeRequest): Promise<RangeResponse> {
      if ((request.revision ?? revision) < compacted)
        throw new RpcError(RpcStatus.OutOfRange, "mvcc: required revision has been compacted");
      return { header: { revision, raftTerm: 1 }, kvs: [], more: false, count: 0 };
    },
  };
  const logger = { warn: (message: string) => logged.push(message) };
  const check = new CompactionCheck({ client, layout: new Layout(""), logger });
  for (let count = 0; count < checkCount; count++) await check.check();
  return logged;
}

test("warns once a day if etcd never compacts", async () => {
  expect(await warnings(100_000, 0)).toHaveLength(1);
  expect(await warnings(100_000, 0, 24)).toHaveLength(1);
  expect(await warnings(100_000, 0, 25)).toHaveLength(2);
});

test("does not warn if etcd compacts or has few revisions", async () => {
  expect(await warnings(1_000_000, 900_000)).toStrictEqual([]);
  expect(await warnings(99_999, 0)).toStrictEqual([]);
});

test("warns four days after etcd stops compacting", async () => {
  let [revision, compacted] = [1_000_000, 990_000];
  const logged: string[] = [];
  const client = {
    async range(request: RangeRequest): Promise<RangeResponse> {
      if ((request.revision ?? revision) < compacted)
        throw new RpcError(RpcStatus.OutOfRange, "mvcc: required revision has been compacted");
      return { header: { revision, raftTerm: 1 }, kvs: [], more: false, count: 0 };
    },
  };
  const check = new CompactionCheck({
    client,
    layout: new Layout(""),
    logger: { warn: (message: string) => logged.push(message) },
  });
  const runChecks = async (hours: number, { compacts }: { readonly compacts: boolean }): Promise<number> => {
    for (let hour = 0; hour < hours; hour++) {
      await check.check();
      if (compacts) compacted = revision;
      revision += 2_000;
    }
    return logged.length;
  };

  expect(await runChecks(200, { compacts: true })).toBe(0);
  expect(await runChecks(95, { compacts: false })).toBe(0);
  expect(await runChecks(2, { compacts: false })).toBe(1);
});
