import { discard, isStream } from "@kv/http/internal";
import { ErrorCode, EtcdError } from "@kv/store";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { rejection } from "../../errors/rejection.ts";
import type { MemoryHolder } from "../../memory/memory-holder.ts";
import { ReaderBudget } from "../call/reader-budget.ts";
import { listen, unary } from "../../../../http/test/support/grpc-listener.ts";
import { CallQueues, QueuedCall } from "../../../../http/src/engine/http2/call-queues.ts";
import { BUFFERED_RESPONSES_BYTES } from "../../../../http/src/engine/http2/limits.ts";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { bodyOf, fakeRequest } from "../../../test/support/http/fake-request.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { startedServer } from "../../../test/support/http/started-server.ts";
import { V3Client } from "../../../test/support/http/v3-client.ts";

const base64 = (text: string): string => Buffer.from(text).toString("base64");
const ALL = { key: "AA==", range_end: "AA==" };
const put = (key: string, value = "") => ({ key: base64(key), value: base64(value) });

async function member(level: 0 | 3 = 3) {
  const server = await startedServer(level);
  onTestFinished(() => server.close());
  const handler = checkedHandler(server, { logger: silentLogger });
  const send = async (path: string, body: object, headers: Record<string, string> = {}) =>
    handler(fakeRequest("POST", `/v3${path}`, { body: JSON.stringify(body), headers }));
  const post = async (...request: Parameters<typeof send>) =>
    JSON.parse(await bodyOf(await send(...request)));
  const fill = async (count: number, value = "") => {
    for (let start = 0; start < count; start += 100) {
      const success = Array.from({ length: 100 }, (_, at) => ({
        request_put: put(`/k/${start + at}`, value),
      }));
      await post("/kv/txn", { success });
    }
  };
  return { server, send, post, fill };
}

test("names the upgrade at feature level 0, and the kvctl command of a method that it lacks", async () => {
  const [old, current] = [await member(0), await member()];

  expect(await old.post("/kv/range", ALL)).toMatchObject({
    code: 12,
    message: expect.stringContaining("kvctl cluster upgrade"),
  });
  expect(await current.post("/maintenance/hash", {})).toMatchObject({
    code: 12,
    message: expect.stringContaining("kvctl cluster verify"),
  });
});

describe("a failed call", () => {
  const timeout = new EtcdError(ErrorCode.RaftInternal, "etcdserver: request timed out", 0);

  test.each([
    ["may still be applied", timeout, 14],
    ["was never proposed", rejection("unavailable", "etcdserver: server stopped"), 14],
    ["met a full queue", rejection("overloaded", ""), 8],
    ["exceeds a quota", rejection("quota", "the write exceeds the quota"), 8],
  ])("that %s gets the status that says whether to retry", async (_, error, code) => {
    const { server, post } = await member();
    vi.spyOn(server.v3, "commit").mockRejectedValue(error);

    expect(await post("/kv/put", put("a"))).toMatchObject({ code });
  });

  test("can be retried if it is a read that has timed out", async () => {
    const { server, post } = await member();
    vi.spyOn(server, "readBarrier").mockRejectedValue(timeout);

    expect(await post("/kv/range", ALL)).toMatchObject({ code: 14 });
    expect(await post("/kv/txn", { compare: [{ key: "AA==" }] })).toMatchObject({ code: 14 });
    expect(await post("/kv/range", { ...ALL, serializable: true })).toHaveProperty("header");
  });

  test("has its HTTP status if it is the first keep-alive of a JSON stream", async () => {
    const { server, send } = await member();
    vi.spyOn(server.leases, "renew").mockRejectedValue(timeout);

    expect(await send("/lease/keepalive", { ID: 1 })).toMatchObject({ status: 503 });
  });

  test("has none of etcd's texts if it is a login, because Go clients would cancel their watches", async () => {
    const { server, post } = await member();
    vi.spyOn(server, "readBarrier").mockRejectedValue(timeout);

    expect(await post("/auth/authenticate", {})).toMatchObject({
      code: 14,
      message: expect.stringMatching(/^kv: /),
    });
  });

  test("reports a missing leader if the client requires one", async () => {
    const { server, post } = await member();
    vi.spyOn(server, "leader", "get").mockReturnValue("0" as typeof server.leader);
    const range = { ...ALL, serializable: true };

    expect(await post("/kv/range", range, { "grpc-metadata-hasleader": "true" })).toMatchObject({
      code: 14,
      message: "etcdserver: no leader",
    });
    expect(await post("/kv/range", range)).toHaveProperty("header");
  });
});

describe("limits", () => {
  test("accept a key with 997 slashes, which the v2 API can still address after a move", async () => {
    const { server, post } = await member();
    const key = `a${"/a".repeat(997)}`;

    await post("/kv/put", put(key, "deep"));

    expect(server.peek(`/1/~relative/${key}`)).toBe("deep");
    expect(await post("/kv/put", put(`${key}/a`))).toMatchObject({
      code: 3,
      message: expect.stringContaining("too deep"),
    });
  });

  test("reject a write of a key that is too deep or too long for its depth, but not its read", async () => {
    const { post } = await member();

    for (const key of ["/".repeat(500_000), `/${"a".repeat(100_000)}${"/a".repeat(100)}`]) {
      expect(await post("/kv/put", put(key))).toMatchObject({
        code: 3,
        message: expect.stringContaining("too deep"),
      });
      expect(await post("/kv/range", put(key))).toHaveProperty("header");
    }
  });

  test("count the bytes of a write", async () => {
    const { post } = await member();
    const value = "é".repeat(0.75 * 1024 * 1024 - 1);

    expect(await post("/kv/put", put("/a", value))).toHaveProperty("header");
    expect(await post("/kv/put", put("/ab", value))).toMatchObject({
      code: 3,
      message: "etcdserver: request is too large",
    });
  });

  test("count the operations of all nested transactions", async () => {
    const { post } = await member();
    const inner = { success: Array.from({ length: 64 }, () => ({ request_range: put("a") })) };
    const outer = (length: number) => ({ success: Array.from({ length }, () => ({ request_txn: inner })) });

    expect(await post("/kv/txn", outer(63))).toMatchObject({ succeeded: true });
    expect(await post("/kv/txn", outer(64))).toMatchObject({
      message: "etcdserver: too many operations in txn request",
    });
  });

  test("reject a transaction that visits all keys many times, before it is proposed", async () => {
    const { server, post, fill } = await member();
    await fill(2_000);
    const compare = Array.from({ length: 127 }, () => ALL);
    const success = [{ request_put: put("a") }];

    expect(await post("/kv/txn", { compare, success, failure: success })).toMatchObject({ code: 3 });
    expect(await post("/kv/txn", { compare })).toMatchObject({ code: 3 });
    expect(server.v3.keys.get("a")).toBeNull();
    expect(await post("/kv/txn", { compare: compare.slice(1), success })).toHaveProperty("header");
  });

  test("allow a lease more keys than /kv/ does", async () => {
    const { server, post } = await member();
    await post("/lease/grant", { ID: 1, TTL: 600 });

    await Promise.all(
      Array.from({ length: 600 }, (_, at) => post("/kv/put", { ...put(`/e/${at}`), lease: 1 })),
    );

    expect(server.leases.local.keyCountOf("0000000000000001")).toBe(600);
  });
});

describe("a large response", () => {
  test("reports the values that it alone keeps alive", async () => {
    const { send, post, fill } = await member();
    await fill(300, "v".repeat(10_000));
    const response = await send("/kv/range", ALL);
    const holder = response.body as MemoryHolder;
    expect(holder.retainedBytes).toBeLessThan(100_000);

    await post("/kv/deleterange", ALL);

    expect(holder.retainedBytes).toBeGreaterThan(2_800_000);
    expect(JSON.parse(await bodyOf(response)).kvs).toHaveLength(300);
    expect(holder.retainedBytes).toBe(0);
  });

  test("of a write counts as a result, which the budget does not drop for its size", async () => {
    const { send, fill } = await member();
    await fill(300, "v".repeat(10_000));

    const response = await send("/kv/deleterange", { ...ALL, prev_kv: true });

    const { retainedBytes, resultBytes } = response.body as MemoryHolder;
    expect([retainedBytes, resultBytes! > 2_800_000]).toEqual([0, true]);
    discard(response);
  });

  test("includes a medium one while so many calls are active that they could not all buffer theirs", async () => {
    const { send, post } = await member();
    await post("/kv/put", put("/k", "v".repeat(100_000)));
    const alone = await send("/kv/range", ALL);
    const queues = new CallQueues();
    const count = Math.ceil(BUFFERED_RESPONSES_BYTES / 50_000);
    const active = Array.from({ length: count }, () => new QueuedCall(queues, "/burst", null));

    const amongOthers = await send("/kv/range", ALL);
    for (const call of active) call.leave();

    expect([alone, amongOthers].map(({ body }) => isStream(body))).toEqual([false, true]);
    expect(JSON.parse(await bodyOf(amongOthers))).toEqual(JSON.parse(await bodyOf(alone)));
  });

  test("takes listing slots in proportion to its keys", async () => {
    const { server, send, fill } = await member();
    await fill(300, "v".repeat(1_000));
    // oxlint-disable-next-line require-yield -- the count needs no pause
    vi.spyOn(server.v3.keys, "count").mockImplementation(function* () {
      return 300_000;
    });
    const first = await send("/kv/range", ALL);
    const onResponse = vi.fn(discard);
    const second = send("/kv/range", ALL).then(onResponse);

    for (let i = 0; i < 5; i++) await send("/kv/range", { ...ALL, limit: 10 });
    expect(onResponse).not.toHaveBeenCalled();
    await bodyOf(first);

    await second;
  });

  test("waits for a listing slot while others are unread, and a small one does not", async () => {
    const { send, post, fill } = await member();
    await fill(300, "v".repeat(1_000));
    const unread = await Promise.all(Array.from({ length: 16 }, () => send("/kv/range", ALL)));
    const onResponse = vi.fn(discard);
    const waiting = send("/kv/range", ALL).then(onResponse);

    for (let i = 0; i < 5; i++) expect((await post("/kv/range", { ...ALL, limit: 10 })).kvs).toHaveLength(10);
    expect(onResponse).not.toHaveBeenCalled();
    discard(unread.pop()!);

    await waiting;
    for (const response of unread) discard(response);
  });
});

test("a response that does not fit into the reader budget is rejected with a gRPC status", async () => {
  const v3 = await V3Client.start();
  const session = (await listen(v3.handler)).dial();
  using _ = vi.spyOn(ReaderBudget.prototype, "track").mockReturnValue(false);
  const message = "etcdserver: too many requests";

  const { fields } = await unary(session, "/etcdserverpb.KV/Range", Buffer.of(0, 0, 0, 0, 3, 10, 1, 97));

  expect(fields).toMatchObject({ "grpc-status": "14", "grpc-message": message });
  expect(await v3.post("/kv/range", { key: "a" })).toMatchObject({ status: 503, code: 14, message });
});
