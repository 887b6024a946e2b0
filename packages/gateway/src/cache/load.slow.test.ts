import { expect, test } from "vitest";
import { RpcError, RpcStatus } from "../etcd/errors.ts";
import type { KeyValue, RangeRequest, RangeResponse } from "../etcd/messages.ts";
import { Layout } from "../layout.ts";
import { loadWithHistory } from "./load.ts";
import { PageSize } from "./page-size.ts";

const REVISION = 5;
const LINK_BYTES = 20_000_000;

/** A fake etcd whose responses time out if they exceed the link's capacity. */
class SlowEtcd {
  readonly pages: number[] = [];
  readonly #kvs: readonly KeyValue[];

  constructor(kvs: readonly KeyValue[]) {
    this.#kvs = kvs;
  }

  async range({ key, end, limit = 0, countOnly }: RangeRequest): Promise<RangeResponse> {
    const header = { revision: REVISION, raftTerm: 1 };
    if (end === null || countOnly === true) return { header, kvs: [], more: false, count: 0 };
    const from = this.#kvs.filter((kv) => Buffer.compare(kv.key, key) >= 0);
    const kvs = from.slice(0, limit);
    this.pages.push(kvs.length);
    if (kvs.reduce((sum, { value }) => sum + value.length, 0) > LINK_BYTES)
      throw new RpcError(RpcStatus.DeadlineExceeded, "etcd request timed out");
    return { header, kvs, more: from.length > kvs.length, count: from.length };
  }
}

function file(at: number, value: Buffer): KeyValue {
  const key = Buffer.from(`/${String(at).padStart(5, "0")}`);
  return { key, value, createRevision: REVISION, modRevision: REVISION, lease: 0n };
}

test("does not shrink the page size if etcd is unreachable", async () => {
  const pageSize = new PageSize();
  let isDown = false;
  const etcd = new SlowEtcd(Array.from({ length: 1_500 }, (_, at) => file(at, Buffer.from("x"))));
  const client = {
    range: (request: RangeRequest): Promise<RangeResponse> => {
      if (request.end !== null && etcd.pages.length === 1) isDown = true;
      if (isDown) return Promise.reject(new RpcError(RpcStatus.DeadlineExceeded, "etcd request timed out"));
      return etcd.range(request);
    },
  };
  await expect(loadWithHistory(client, new Layout(""), { seen: 0, pageSize })).rejects.toThrow("timed out");

  await loadWithHistory(etcd, new Layout(""), { seen: 0, pageSize });

  expect(etcd.pages).toStrictEqual([100, 1_000, 500]);
});

test("uses small pages for large values and large pages for small ones", async () => {
  const [small, large] = [Buffer.from("x"), Buffer.alloc(1_000_000)];
  const etcd = new SlowEtcd(Array.from({ length: 2_500 }, (_, at) => file(at, at < 2_000 ? small : large)));
  const how = { seen: 0, pageSize: new PageSize() };
  const load = (): Promise<unknown> => loadWithHistory(etcd, new Layout(""), how);

  // Value sizes are unknown in advance, so the first attempts time out and the gateway retries.
  await expect(load()).rejects.toThrow("timed out");
  expect(etcd.pages).toStrictEqual([100, 1_000, 1_000]);
  await expect(load()).rejects.toThrow("timed out");
  await load();
  expect(etcd.pages.at(-1)).toBeLessThan(10);
});
