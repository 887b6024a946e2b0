import { describe, expect, onTestFinished, test, vi } from "vitest";
import { newRequest } from "../../../entries/v2/request.ts";
import { checkedHandler } from "../../../../test/support/http/leak-check.ts";
import { bodyOf, fakeRequest } from "../../../../test/support/http/fake-request.ts";
import { silentLogger } from "../../../../../http/test/support/silent-logger.ts";
import { startedServer } from "../../../../test/support/http/started-server.ts";

const base64 = (text: string): string => Buffer.from(text).toString("base64");
const NAME = base64("job");

async function member() {
  const server = await startedServer(3);
  onTestFinished(() => server.close());
  const handler = checkedHandler(server, { logger: silentLogger });
  const send = async (path: string, body: object, signal?: AbortSignal) =>
    handler(fakeRequest("POST", `/v3${path}`, { body: JSON.stringify(body), ...(signal && { signal }) }));
  const post = async (path: string, body: object, signal?: AbortSignal) =>
    JSON.parse(await bodyOf(await send(path, body, signal)));
  for (const ID of [1, 2, 3]) await post("/lease/grant", { ID, TTL: 600 });
  const until = (key: string) =>
    vi.waitFor(() => expect(server.v3.keys.get(key)).not.toBeNull(), { interval: 1, timeout: 10_000 });
  return { server, send, post, until };
}

test("grants a lock in the order of arrival, and skips a contender whose lease has ended", async () => {
  const { post, until } = await member();
  const order: string[] = [];
  const lock = (lease: number) =>
    post("/lock/lock", { name: NAME, lease }).finally(() => order.push(`lease ${lease}`));
  const first = await lock(3);
  const second = lock(2);
  await until("job/2");
  const third = lock(1);
  await until("job/1");

  await post("/lease/revoke", { ID: 2 });
  expect(await second).toMatchObject({ code: 2, message: "mutex: session is expired" });
  await post("/kv/put", { key: base64("other") });
  order.push("unlock");
  await post("/lock/unlock", { key: first.key });

  expect(await third).toMatchObject({ key: base64("job/1") });
  expect(order).toEqual(["lease 3", "lease 2", "unlock", "lease 1"]);
});

test("passes a lock on after a write that wakes no v2 watcher has deleted its key", async () => {
  const { server, post, until } = await member();
  await post("/lock/lock", { name: NAME, lease: 1 });
  const waiting = post("/lock/lock", { name: NAME, lease: 2 });
  await until("job/2");
  await post("/kv/range", { key: NAME });

  await server.do({ ...newRequest("PUT", "/1/~relative/job/1"), dir: true, refresh: true });

  expect(await waiting).toMatchObject({ key: base64("job/2") });
});

test("removes the key of a client that stops waiting", async () => {
  const { server, post, until } = await member();
  await post("/lock/lock", { name: NAME, lease: 1 });
  const controller = new AbortController();
  const waiting = post("/lock/lock", { name: NAME, lease: 2 }, controller.signal);
  await until("job/2");

  controller.abort();

  expect(await waiting).toHaveProperty("code");
  expect(["job/1", "job/2"].map((key) => server.v3.keys.get(key) !== null)).toEqual([true, false]);
});

describe.each(["/lock/lock", "/election/campaign"])("two calls of %s with one lease", (path) => {
  /** Starts both calls behind a holder. */
  async function twoCalls() {
    const { server, post } = await member();
    await post(path, { name: NAME, lease: 1 });
    const start = async (version: number) => {
      const controller = new AbortController();
      const reply = post(path, { name: NAME, lease: 2 }, controller.signal);
      await vi.waitFor(() => expect(server.v3.keys.get("job/2")?.version).toBe(version), {
        interval: 1,
        timeout: 10_000,
      });
      return { reply, abort: () => (controller.abort(), reply) };
    };
    return { server, post, calls: [await start(1), await start(2)] };
  }

  test.each([0, 1])(
    "keep the lock if the clean-up of call %i is delayed until the other has won",
    async (abandoned) => {
      const { server, post, calls } = await twoCalls();
      const commit = server.v3.commit.bind(server.v3);
      vi.spyOn(server.v3, "commit").mockImplementationOnce(async (...cleanUp) => {
        await post("/lease/revoke", { ID: 1 });
        await calls[1 - abandoned]!.reply;
        return commit(...cleanUp);
      });

      await calls[abandoned]!.abort();

      expect(await calls[1 - abandoned]!.reply).not.toHaveProperty("code");
      expect(server.v3.keys.get("job/2")).toMatchObject({ lease: "0000000000000002" });
    },
  );

  test("write nothing once the key has won, unless it is a new key", async () => {
    const { server, post } = await member();
    for (let count = 0; count < 2; count++) await post(path, { name: NAME, lease: 1 });
    expect(server.v3.keys.get("job/1")?.version).toBe(1);

    await post("/lock/unlock", { key: base64("job/1") });
    await post("/kv/put", { key: base64("job/1"), lease: 1 }); // as a call on another member does
    await post(path, { name: NAME, lease: 1 });
    expect(server.v3.keys.get("job/1")?.version).toBe(2);
  });

  test("keep their place until the retry is abandoned too", async () => {
    const { server, calls } = await twoCalls();
    await calls[0]!.abort();
    expect(server.v3.keys.get("job/2")).not.toBeNull();
    await calls[1]!.abort();
    expect(server.v3.keys.get("job/2")).toBeNull();
  });
});

test("lets many more contenders wait than there are listing slots", async () => {
  const { post, until } = await member();
  const leases = Array.from({ length: 300 }, (_, at) => 10 + at);
  await Promise.all(leases.map((ID) => post("/lease/grant", { ID, TTL: 600 })));
  const held = await post("/lock/lock", { name: NAME, lease: 1 });
  let holderCount = 0;
  const turns = leases.map(async (lease) => {
    const { key } = await post("/lock/lock", { name: NAME, lease });
    expect(++holderCount).toBe(1);
    await post("/kv/put", { key: base64("work") });
    holderCount--;
    await post("/lock/unlock", { key });
  });
  await until(`job/${(309).toString(16)}`);

  await post("/lock/unlock", held);

  await Promise.all(turns);
  expect(await post("/election/leader", { name: NAME })).toMatchObject({ message: "election: no leader" });
});

test("gives a request without a lease one of its own", async () => {
  const { server, post } = await member();

  const { key } = await post("/lock/lock", { name: NAME });

  const lease = server.v3.keys.get(Buffer.from(key, "base64").toString())?.lease;
  expect(server.leases.local.get(lease ?? "", null)).toMatchObject({ ttl: 60 });
});

test("shows an observer every value of each leader, and rejects the values of a previous leader", async () => {
  const { send, post, until } = await member();
  const controller = new AbortController();
  onTestFinished(() => controller.abort());
  const { body } = await send("/election/observe", { name: NAME }, controller.signal);
  const lines = (body as AsyncIterable<string>)[Symbol.asyncIterator]();
  const next = async () => atob(JSON.parse((await lines.next()).value).result.kv.value);
  const seen = next();

  const { leader } = await post("/election/campaign", { name: NAME, lease: 1, value: base64("a1") });
  expect(await seen).toBe("a1");
  const second = post("/election/campaign", { name: NAME, lease: 2, value: base64("b1") });
  await until("job/2");
  for (const value of ["a2", "a3"]) await post("/election/proclaim", { leader, value: base64(value) });
  expect([await next(), await next()]).toEqual(["a2", "a3"]);
  const { header } = await post("/election/resign", { leader });

  expect(JSON.parse((await lines.next()).value).result).toMatchObject({
    header,
    kv: { value: base64("b1") },
  });
  expect(await second).toMatchObject({ leader: { name: NAME, key: base64("job/2"), lease: "2" } });
  expect(await post("/election/proclaim", { leader })).toMatchObject({ message: "election: not leader" });
});

test("replaces the value when a lease campaigns again, and keeps its place", async () => {
  const { post } = await member();
  const first = await post("/election/campaign", { name: NAME, lease: 1, value: base64("a") });

  const again = await post("/election/campaign", { name: NAME, lease: 1, value: base64("b") });

  expect(again.leader).toEqual(first.leader);
  expect(await post("/election/leader", { name: NAME })).toMatchObject({
    kv: { value: base64("b"), lease: "1" },
  });
});

test.each([
  ["/lock/lock", { name: NAME, lease: 404 }, "etcdserver: requested lease not found"],
  ["/lock/unlock", {}, "etcdserver: key is not provided"],
])("reports an invalid request to %s as UNKNOWN, as etcd does", async (path, request, message) => {
  const { post } = await member();

  expect(await post(path, request)).toMatchObject({ code: 2, message });
});

test("does not let a waiter win with a key that was deleted and created again", async () => {
  const { server, post, until } = await member();
  await post("/lock/lock", { name: NAME, lease: 1 });
  const waiting = post("/lock/lock", { name: NAME, lease: 2 });
  await until("job/2");
  const key = base64("job/2");
  vi.spyOn(server, "readBarrier").mockImplementationOnce(() => post("/kv/put", { key, lease: 2 }));

  await post("/kv/deleterange", { key });

  expect(await waiting).toMatchObject({ message: "mutex: session is expired" });
  expect(server.v3.keys.get("job/2")?.version).toBe(1);
});
