import { expect, test } from "vitest";
import { RpcError, RpcStatus } from "./etcd/errors.ts";
import type { RangeRequest, RangeResponse } from "./etcd/messages.ts";
import { HistoryCheck } from "./history-check.ts";
import { Layout } from "./layout.ts";

/** What is said of an etcd that stands at `revision` and has compacted up to `compacted`, looked at `looks` times. */
async function warnings(revision: number, compacted: number, looks = 1): Promise<readonly string[]> {
  const said: string[] = [];
  const client = {
    async range(request: RangeRequest): Promise<RangeResponse> {
      if ((request.revision ?? revision) < compacted)
        throw new RpcError(RpcStatus.OutOfRange, "mvcc: required revision has been compacted");
      return { header: { revision, raftTerm: 1 }, kvs: [], more: false, count: 0 };
    },
  };
  const logger = { warn: (message: string) => said.push(message) };
  const check = new HistoryCheck({ client, layout: new Layout(""), logger });
  for (let count = 0; count < looks; count++) await check.look();
  return said;
}

test("an etcd that never compacts is warned of, once a day", async () => {
  expect(await warnings(100_000, 0)).toHaveLength(1);
  expect(await warnings(100_000, 0, 24)).toHaveLength(1);
  expect(await warnings(100_000, 0, 25)).toHaveLength(2);
});

test("one that compacts is not, nor one that has had no reason to", async () => {
  expect(await warnings(1_000_000, 900_000)).toStrictEqual([]);
  expect(await warnings(99_999, 0)).toStrictEqual([]);
});

test("one that does so no more is warned of after four days, as when a member leads that was started without it", async () => {
  let [revision, compacted] = [1_000_000, 990_000];
  const said: string[] = [];
  const client = {
    async range(request: RangeRequest): Promise<RangeResponse> {
      if ((request.revision ?? revision) < compacted)
        throw new RpcError(RpcStatus.OutOfRange, "mvcc: required revision has been compacted");
      return { header: { revision, raftTerm: 1 }, kvs: [], more: false, count: 0 };
    },
  };
  const check = new HistoryCheck({
    client,
    layout: new Layout(""),
    logger: { warn: (message: string) => said.push(message) },
  });
  const lookFor = async (hours: number, { compacts }: { readonly compacts: boolean }): Promise<number> => {
    for (let hour = 0; hour < hours; hour++) {
      await check.look();
      if (compacts) compacted = revision;
      revision += 2_000;
    }
    return said.length;
  };

  expect(await lookFor(200, { compacts: true })).toBe(0);
  expect(await lookFor(95, { compacts: false })).toBe(0);
  expect(await lookFor(2, { compacts: false })).toBe(1);
});
