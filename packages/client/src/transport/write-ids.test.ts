import { expect, onTestFinished, test } from "vitest";
import { collect } from "../../test/support/scripted-server.ts";
import { SimulatedTime } from "../../test/support/simulation.ts";
import { Client, ClientError, Counter, Queue, TypedKey } from "../index.ts";
import type { ClientOptions, Transport } from "../index.ts";
import { startTestServer } from "../testing/index.ts";
import { FetchTransport } from "./fetch-transport.ts";
import type { TransportRequest, TransportResponse } from "./transport.ts";

type Forward = (changes?: Partial<TransportRequest>) => Promise<TransportResponse>;

/** What the network does to the next write. */
type Fault = (forward: Forward, request: TransportRequest) => Promise<TransportResponse>;

const ID = "x-kv-write-id";

const lose: Fault = async (forward) => {
  await collect((await forward()).body);
  throw new Error("reset");
};
const refuse: Fault = () => Promise.reject(new ClientError("E_UNREACHABLE", "refused"));

function reply(status: number, body: object, headers: Record<string, string> = {}): Fault {
  const text = JSON.stringify(body);
  return async () => ({ status, header: (name) => headers[name] ?? null, body: new Response(text).body! });
}

/** Applies the write, and replaces its response. */
function applyThen(fault: Fault): Fault {
  return async (forward, request) => {
    await collect((await forward()).body);
    return fault(forward, request);
  };
}

/** A client of a real member. Its backoff takes no time, and `time` shows how long it would have taken. */
async function start(options: ClientOptions = {}, featureLevel: 0 | 4 = 4) {
  const server = await startTestServer({ featureLevel });
  const direct = new FetchTransport();
  const network = {
    faults: [] as Fault[],
    ids: [] as (string | undefined)[],
    questionCount: 0,
    questionFaults: [] as Fault[],
    dropsIdAt: "",
  };
  const send: Transport["send"] = (request) => {
    const { [ID]: id, ...others } = request.headers;
    const headers = request.endpoint === network.dropsIdAt ? others : request.headers;
    const forward: Forward = (changes) =>
      direct.send({ ...request, endpoint: server.url, headers, ...changes });
    if (request.method === "GET") {
      if (id === undefined) return forward();
      network.questionCount++;
      return network.questionFaults.shift()?.(forward, request) ?? forward();
    }
    network.ids.push(id);
    return network.faults.shift()?.(forward, request) ?? forward();
  };
  const time = new SimulatedTime();
  const clock = {
    monotonicMs: () => time.nowMs,
    after(delayMs: number, callback: () => void) {
      if (delayMs > 5_000) return () => undefined;
      const immediate = setImmediate(() => ((time.nowMs += delayMs), callback()));
      return () => clearImmediate(immediate);
    },
  };
  const transport = { send, close: () => Promise.resolve() };
  const client = new Client({
    endpoints: ["http://a"],
    endpointOrder: "given",
    transport,
    clock,
    ...options,
  });
  onTestFinished(() => client.close().then(() => server.close()));
  const count = async (): Promise<number> => (await server.client.keys.find("/log"))?.node.nodes?.length ?? 0;
  const append = () => client.keys.createInOrder("/log", "v");
  return { server, client, network, time, count, append };
}

test.each<[string, (client: Client) => Promise<unknown>, unknown]>([
  ["create", (client) => client.keys.create("/b", "v"), { action: "create", node: { value: "v" } }],
  [
    "a swap",
    (client) => client.keys.set("/a", "v", { prevValue: "old", ttl: null }),
    { prevNode: { value: "old" } },
  ],
  ["delete", (client) => client.keys.delete("/a"), { prevNode: { value: "old" } }],
  [
    "a transaction",
    (client) => client.txn().check({ key: "/a", value: "old" }).get("/a").delete("/a").commit(),
    { ok: true, reads: [{ value: "old" }] },
  ],
  [
    "a failed check",
    (client) => client.txn().check({ key: "/a", exists: false }).delete("/a").commit(),
    { ok: false },
  ],
  [
    "a failed create",
    (client) => client.keys.create("/a", "v").catch((error) => error),
    { attempts: [], errorCode: 105, outcomeUnknown: false },
  ],
  [
    "a new role",
    (client) => client.request("PUT", "/v2/auth/roles/r", { json: { role: "r" } }),
    { role: "r" },
  ],
])("%s returns its own result after five lost responses", async (_, call, expected) => {
  const { server, client, network } = await start();
  await server.client.keys.set("/a", "old");
  network.faults = Array<Fault>(5).fill(lose);

  expect(await call(client)).toMatchObject(expected as object);

  expect(network.ids).toHaveLength(6);
  expect(new Set(network.ids).size).toBe(1);
  expect(network.questionCount).toBe(6);
});

test("numbers concurrent writes, names the lowest that is pending, and asks again after a minute", async () => {
  const { network, time, append } = await start();
  await append();
  const [held, sent] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  network.faults = [(forward) => (sent.resolve(), held.promise.then(() => forward()))];
  const slow = append();
  await sent.promise;
  await append();
  await append();
  held.resolve();
  await slow;
  expect(network.questionCount).toBe(1);
  time.nowMs += 60_000;
  await append();

  expect(network.ids.map((id) => id?.replace(/^\S+ /, ""))).toEqual([
    "1 1 0",
    "2 2 1",
    "3 2 1",
    "4 2 2",
    "5 5 4",
  ]);
  expect(network.questionCount).toBe(2);
});

test.each<[ClientOptions, number, number]>([
  [{}, 30_000, 30_400],
  [{ timeoutMs: 6_000 }, 18_000, 18_400],
  [{ timeoutMs: 0 }, 30_000, 30_400],
  [{ writeDeadlineMs: 2_000, rounds: 1 }, 2_000, 2_400],
  [{ rounds: 2 }, 50, 100],
])(
  "with %j, a write ends as unknown although its last copies were not sent",
  async (options, minMs, maxMs) => {
    const { network, time, append } = await start(options);
    network.faults = [lose, ...Array<Fault>(200).fill(refuse)];

    await expect(append()).rejects.toMatchObject({ code: "E_UNREACHABLE", outcomeUnknown: true });

    expect(time.nowMs).toBeGreaterThanOrEqual(minMs);
    expect(time.nowMs).toBeLessThanOrEqual(maxMs);
  },
);

test("a late copy of an abandoned write does not overwrite the next write", async () => {
  const { server, client, network } = await start({ rounds: 1 });
  let deliver!: Forward;
  network.faults = [(forward) => ((deliver = forward), Promise.reject(new Error("reset")))];
  await expect(client.keys.set("/a", "earlier")).rejects.toMatchObject({ outcomeUnknown: true });
  await client.keys.set("/a", "later");

  await deliver();

  expect((await server.client.keys.get("/a")).node.value).toBe("later");
});

test("a late copy of a cancelled write does not overwrite the next write while an older call is pending", async () => {
  const { server, client, network } = await start();
  const cancel = new AbortController();
  const [olderSent, olderReleased] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  let deliver!: Forward;
  network.faults = [
    (forward) => (olderSent.resolve(), olderReleased.promise.then(() => forward())),
    (forward) => ((deliver = forward), cancel.abort(), Promise.reject(cancel.signal.reason)),
  ];
  const older = client.keys.set("/b", "older");
  await olderSent.promise;
  await expect(client.keys.set("/a", "earlier", { signal: cancel.signal })).rejects.toThrow("aborted");
  const later = client.keys.set("/a", "later");
  await server.client.keys.set("/c", "gives the later write time to start");
  olderReleased.resolve();
  await Promise.all([older, later]);

  await deliver({ signal: new AbortController().signal });

  expect((await server.client.keys.get("/a")).node.value).toBe("later");
});

const ANY_TEXT = {
  "~standard": { version: 1, vendor: "test", validate: (value: unknown) => ({ value }) },
} as const;

test.each<[string, (client: Client) => Promise<unknown>]>([
  ["a counter", (client) => new Counter(client, "/a").add(1)],
  ["an update", (client) => client.keys.update("/a", "2")],
  ["a typed update", (client) => new TypedKey(client, "/a", ANY_TEXT).update(() => 2)],
  ["transact", (client) => client.transact(async (txn) => txn.set("/a", (await txn.find("/a"))!.value!))],
])("%s asks with its read, so no request comes between the read and the write", async (_, modify) => {
  const { server, client, network } = await start();
  await server.client.keys.set("/a", "1");

  await modify(client);
  await modify(client);

  const id = expect.stringMatching(/^\S+ \d+ \d+ \d+$/);
  expect(network).toMatchObject({ questionCount: 0, ids: ["*", id, undefined, id] });
});

test("a request for the features also asks, so the next write does not", async () => {
  const { client, network, append } = await start();
  await client.features();
  expect(network.questionCount).toBe(1);

  await append();

  expect(network).toMatchObject({ questionCount: 1, ids: [expect.stringMatching(/ 1 1 \d+$/)] });
});

test("a write has no ID if the question of its read has not arrived", async () => {
  const { server, client, network } = await start();
  await server.client.keys.set("/a", "1");
  network.dropsIdAt = "http://a";

  await client.keys.update("/a", "2");

  expect(network).toMatchObject({ questionCount: 0, ids: ["*", undefined] });
});

test("a write asks by itself if a proxy blocks the route of its read", async () => {
  const { server, client, network } = await start();
  await server.client.keys.set("/a", "1");
  network.faults.push(reply(404, {}));

  await client.keys.update("/a", "2");

  expect(network).toMatchObject({ questionCount: 1, ids: ["*", expect.stringMatching(/ 1 1 \d+$/)] });
});

test.each([403, 404])(
  "if a proxy blocks only /kv/features with status %d, a write works and is not repeated",
  async (status) => {
    const { server, client, network, time } = await start();
    await server.client.keys.set("/a", "1");
    network.questionFaults = Array<Fault>(1_000).fill(reply(status, {}));
    await client.keys.update("/a", "2");
    time.nowMs += 60_000;
    network.faults = [(forward) => forward(), lose];

    await expect(client.keys.update("/a", "3")).rejects.toMatchObject({ outcomeUnknown: true });

    expect(network.ids).toHaveLength(4);
    expect(await client.keys.set("/a", "4")).toMatchObject({ prevNode: { value: "3" } });
  },
);

test("a confirmation on an error response makes a new client wait for the end of an outage", async () => {
  const { server, client, network } = await start();
  await server.client.keys.set("/a", "1");
  const stopping = reply(500, { errorCode: 300, message: "stopped", index: 0 }, { "x-kv-write": "0" });
  network.faults = [stopping, ...Array.from({ length: 10 }, () => refuse)];

  await client.keys.update("/a", "2");

  expect((await server.client.keys.get("/a")).node.value).toBe("2");
});

test("the read that precedes a swap is retried for as long as a write", async () => {
  const { server, client, network } = await start();
  await client.keys.set("/a", "old");
  network.faults = Array.from({ length: 10 }, () => refuse);

  await client.keys.compareAndSwap("/a", "new", { prevValue: "old" });

  expect(network.faults).toEqual([]);
  expect((await server.client.keys.get("/a")).node.value).toBe("new");
});

test.each([
  ["level 0", 0, ""],
  ["a proxy that drops the header", 4, "http://a"],
] as const)("does not repeat a write at %s", async (_, level, dropsIdAt) => {
  const { network, count, append } = await start({ endpoints: ["http://a", "http://b"] }, level);
  Object.assign(network, { dropsIdAt, faults: [lose] });

  await expect(append()).rejects.toMatchObject({ outcomeUnknown: true });

  expect([network.ids, await count()]).toEqual([[undefined], 1]);
});

test.each<[string, Fault]>([
  ["a lost response", lose],
  ["a member's timeout", applyThen(reply(500, { errorCode: 300, message: "no" }, { "x-kv-write": "0" }))],
  ["a proxy's timeout", applyThen(reply(504, {}))],
])("after %s, sends no repeat through an endpoint that drops the header", async (_, fault) => {
  const { network, count, append } = await start({ endpoints: ["http://a", "http://b"] });
  Object.assign(network, { dropsIdAt: "http://b", faults: [fault] });

  await append();

  expect([network.ids.length, await count()]).toEqual([2, 1]);
});

test.each([408, 429, 500, 502, 503, 504])(
  "still uses an ID after status %d from /kv/features",
  async (status) => {
    const { network, count, append } = await start();
    Object.assign(network, { questionFaults: [reply(status, {})], faults: [lose] });

    await append();

    expect([network.ids.map((id) => id !== undefined), await count()]).toEqual([[true, true], 1]);
  },
);

test("notices an upgrade within ten seconds", async () => {
  const { client, network, time, append } = await start({}, 0);
  await append();
  await client.request("PUT", "/kv/level", { json: { level: 4 } });
  await append();
  time.nowMs += 10_000;
  await append();

  expect(network.ids.map((id) => id !== undefined)).toEqual([false, false, false, true]);
});

test.each([
  ["a denial", 401, { errorCode: 110 }, {}],
  ["a failed check", 412, { errorCode: 101, failed: { check: 0 }, index: 1 }, { "x-kv-write": "1" }],
  ["a quota", 403, { errorCode: 300 }, { "x-kv-write": "1", "x-kv-rejected": "quota" }],
  ["a conflict", 422, { errorCode: 606 }, { "x-kv-write": "1" }],
  ["a lower level", 409, { errorCode: 600 }, {}],
  ["an outcome that was forgotten since", 410, { errorCode: 607 }, { "x-kv-write": "1 forgotten 20" }],
])(
  "after a lost response, %s that is no outcome leaves the write unknown",
  async (_, status, body, headers) => {
    const { client, network } = await start();
    network.faults = [lose, reply(status, { message: "no", ...body }, headers)];

    await expect(client.txn().append("/log", "v").commit()).rejects.toMatchObject({
      status,
      outcomeUnknown: true,
    });

    expect(network.ids).toHaveLength(2);
  },
);

test.each([
  ["an outdated position", 410, 607, { "x-kv-write": "0 forgotten 5000" }, true],
  ["a conflict", 422, 606, { "x-kv-write": "0" }, false],
  ["a lower level", 409, 600, {}, true],
])("replaces the ID after %s", async (_, status, errorCode, headers, keepsSession) => {
  const { network, count, append } = await start();
  network.faults = [reply(status, { errorCode, message: "no" }, headers)];

  await append();

  const sessions = new Set(network.ids.map((id) => id?.split(" ")[0]));
  expect([network.ids.length, sessions.size, await count()]).toEqual([2, keepsSession ? 1 : 2, 1]);
});

test("a client whose session has ended writes without an error", async () => {
  const { server, network, count, append } = await start();
  await append();
  await server.client.keys.set("/other", "v");
  for (let seconds = 0; seconds < 620; seconds++) await server.advance(1_000);

  await append();

  expect([network.ids.map((id) => id?.replace(/^\S+ /, "")), await count()]).toEqual([
    ["1 1 0", "2 2 1", "2 2 2"],
    2,
  ]);
});

test("a repeated write succeeds without its large values, and a read of one throws", async () => {
  const { server, client, network } = await start();
  await server.client.keys.set("/a", "x".repeat(70_000));
  network.faults = [lose];
  const { ok, reads } = await client.txn().get("/a").set("/b", "v").commit();
  network.faults = [lose];
  const { node, prevNode } = await client.keys.set("/a", "new");

  expect([ok, reads[0]?.key, node.value, prevNode?.value]).toEqual([true, "/a", "new", null]);
  expect(() => reads[0]?.value).toThrow(expect.objectContaining({ code: "E_TOO_LARGE" }));
});

test("a copy that a browser resends gets the first one's result", async () => {
  const { client, network } = await start();
  network.faults = [(forward) => forward().then(() => forward())];

  expect(await client.keys.create("/a", "v")).toMatchObject({ action: "create" });
});

test("a consumer takes a large item although the claim's response is lost", async () => {
  const { server, client, network } = await start();
  const value = "x".repeat(70_000);
  await new Queue(server.client, "/q", { ttl: 600 }).put(value);
  network.faults = [lose];

  const item = await new Queue(client, "/q", { ttl: 600 }).take();

  expect([item.value === value, network.faults]).toEqual([true, []]);
  await item.done();
  expect((await server.client.keys.get("/q/items")).node.nodes ?? []).toEqual([]);
});
