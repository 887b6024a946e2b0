import { newRequest, type Request } from "@kv/server";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { CALL_TIMEOUT_MS } from "./etcd/client.ts";
import { RpcError, RpcStatus } from "./etcd/errors.ts";
import type { KeyValue, RangeRequest, TxnRequest, WatchEvent } from "./etcd/messages.ts";
import { Layout } from "./layout.ts";
import { Mirror } from "./cache/mirror.ts";
import { Planner } from "./write/txn-planner.ts";
import { RevisionWaiter } from "./cache/revision-waiter.ts";
import { QuorumReader } from "./quorum-reader.ts";

const READ: Request = { ...newRequest("GET", "/1/a"), quorum: true };

const NO_SPACE = new RpcError(RpcStatus.ResourceExhausted, "etcdserver: mvcc: database space exceeded");
const DENIED = new RpcError(RpcStatus.PermissionDenied, "etcdserver: permission denied");

const revisions = new RevisionWaiter(1_000);
afterEach(() => revisions.stop());

test("a single-key response has etcd's index even if the mirror lags", async () => {
  const layout = new Layout("");
  const mirror = new Mirror(layout, revisions, () => 0n);
  const kv = {
    key: Buffer.from("/a"),
    value: Buffer.from("1"),
    createRevision: 5,
    modRevision: 5,
    lease: 0n,
  };
  mirror.apply(5, [{ isDelete: false, kv }]);
  const reader = new QuorumReader({
    client: {
      endpoint: null,
      range: () => Promise.reject(new Error("no directory is read")),
      txn: () => Promise.resolve({ succeeded: true, header: { revision: 9, raftTerm: 1 } }),
    },
    layout,
    mirror,
    planner: new Planner(mirror, layout),
    revisions,
    isFollowing: () => true,
    now: () => 0n,
  });

  await expect(reader.read(READ)).resolves.toMatchObject({ node: { value: "1" }, etcdIndex: 9 });
  await expect(reader.read({ ...READ, path: "/1/none" })).rejects.toMatchObject({ errorCode: 100, index: 9 });
});

function put(key: string, revision: number): WatchEvent {
  const kv: KeyValue = {
    key: Buffer.from(key),
    value: Buffer.alloc(0),
    createRevision: revision,
    modRevision: revision,
    lease: 0n,
  };
  return { isDelete: false, kv };
}

/** The mirror holds /d/old/* at revision 5. etcd is at `revision`, and a range read of it finds only /d/etcd. */
function directoryReader({
  keyCount = 1_000,
  revision = 5,
  barrierError = null as RpcError | null,
  isFollowing = true,
}) {
  const layout = new Layout("");
  const waiter = new RevisionWaiter(1_000);
  onTestFinished(() => waiter.stop());
  const mirror = new Mirror(layout, waiter, () => 0n);
  mirror.apply(
    5,
    Array.from({ length: keyCount }, (_, i) => put(`/d/old/${i}`, 5)),
  );
  const header = { revision, raftTerm: 1 };
  const barriers: TxnRequest[] = [];
  const client = {
    endpoint: null,
    range: async ({ key }: RangeRequest) => {
      const kvs = Buffer.from(key).toString() === "/d/" ? [put("/d/etcd", revision).kv] : [];
      return { header, kvs, more: false, count: kvs.length };
    },
    txn: async (request: TxnRequest) => {
      if (barrierError !== null) throw barrierError;
      barriers.push(request);
      setImmediate(() => mirror.apply(revision + 1, [put(".kvd/barrier", revision + 1)]));
      return { succeeded: true, header };
    },
  };
  const planner = new Planner(mirror, layout);
  const deps = { client, layout, mirror, planner, revisions: waiter, now: () => 0n };
  const follows = vi.fn<() => boolean>(() => isFollowing);
  const reader = new QuorumReader({ ...deps, isFollowing: follows });
  return {
    reader,
    follows,
    mirror,
    barriers,
    list: () => reader.read({ ...READ, path: "/1/d", sorted: true }),
  };
}

function listing(etcdIndex: number, ...names: string[]): object {
  return { etcdIndex, node: { nodes: names.map((name) => ({ key: `/1/d/${name}` })) } };
}

test("lists a directory from a mirror that is current", async () => {
  const { list, barriers } = directoryReader({});

  expect(await list()).toMatchObject(listing(5, "old"));
  expect(barriers).toHaveLength(0);
});

test("waits for a lagging mirror before listing a large directory", async () => {
  const { list, mirror, barriers } = directoryReader({ revision: 6 });
  setImmediate(() => mirror.apply(6, [put("/d/new", 6)]));

  expect(await list()).toMatchObject(listing(6, "new", "old"));
  expect(barriers).toHaveLength(0);
});

test("concurrent listings share one barrier if the last write was outside the gateway's range", async () => {
  const { list, barriers } = directoryReader({ revision: 9 });

  expect(await Promise.all([list(), list()])).toMatchObject([listing(10, "old"), listing(10, "old")]);
  expect(barriers).toHaveLength(1);
});

test.each([
  ["it is small and the mirror lags", { revision: 9, keyCount: 3 }],
  ["etcd has no space for a barrier", { revision: 9, barrierError: NO_SPACE }],
  ["the gateway's etcd user is read-only", { revision: 9, barrierError: DENIED }],
  ["etcd was restored to an earlier revision", { revision: 3 }],
  ["the watch is down", { revision: 5, isFollowing: false }],
])("reads a directory from etcd if %s", async (_name, state) => {
  const { list, barriers } = directoryReader(state);

  expect(await list()).toMatchObject(listing(state.revision, "etcd"));
  expect(barriers).toHaveLength(0);
});

test("a read barrier waits for the watch to reopen", async () => {
  const { reader, follows } = directoryReader({});
  follows.mockReturnValueOnce(false).mockReturnValueOnce(false);

  await reader.barrier();

  expect(follows).toHaveLastReturnedWith(true);
});

test("a read barrier times out if the watch stays down", async () => {
  const { reader } = directoryReader({ isFollowing: false });
  using now = vi.spyOn(performance, "now").mockReturnValue(0);

  const barrier = reader.barrier();
  now.mockReturnValue(CALL_TIMEOUT_MS);

  await expect(barrier).rejects.toMatchObject({
    etcdCause: "etcdserver: request timed out waiting for the etcd watch",
  });
});
