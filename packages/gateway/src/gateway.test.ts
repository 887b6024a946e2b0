import { once } from "node:events";
import { createServer, type Http2Server, type ServerHttp2Session, type ServerHttp2Stream } from "node:http2";
import { setTimeout as delay } from "node:timers/promises";
import { newRequest, type Logger } from "@kv/server";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { Writer } from "@kv/server/internal/v3";
import { Gateway } from "./gateway.ts";
import { Writer as KeyWriter } from "./write/writer.ts";

const REVISION = 5;

const ignore = (): void => undefined;
const silentLogger: Logger = {
  debug: ignore,
  info: ignore,
  notice: ignore,
  warn: ignore,
  error: ignore,
  child: () => silentLogger,
};

/** Returns a response that has only a header. */
function responseAt(revision: number): Writer {
  return new Writer().message(1, (header) => header.number(3, revision));
}

let seen: { grants: number; watches: number; txns: number };
/** The fake etcd responds to transactions once this resolves. */
let txnsReleased: Promise<void>;
/** The ordinal of the lease grant that fails, or 0 for none. */
let failingGrant: number;
let isDisconnected: boolean;
let sessions: Set<ServerHttp2Session>;
let etcd: Http2Server;
let gateway: Gateway;
beforeEach(async () => {
  seen = { grants: 0, watches: 0, txns: 0 };
  txnsReleased = Promise.resolve();
  failingGrant = 0;
  isDisconnected = false;
  sessions = new Set();
  etcd = createServer();
  etcd.on("session", (session) => sessions.add(session));
  etcd.on("stream", (stream: ServerHttp2Stream, headers) => {
    stream.on("error", () => undefined);
    const method = String(headers[":path"]).split("/").at(-1);
    if (isDisconnected || (method === "LeaseGrant" && ++seen.grants === failingGrant)) {
      // etcd 3.4 reports a deadline with status Unknown.
      const [status, message] = isDisconnected
        ? ["14", "etcdserver: no leader"]
        : ["2", "context deadline exceeded"];
      stream.respond({ ":status": 200, "grpc-status": status, "grpc-message": message }, { endStream: true });
      return;
    }
    if (method === "Watch") {
      seen.watches++;
      stream.once("close", () => seen.watches--); // the identity probe closes immediately
      const change = responseAt(REVISION + 1).message(11, (event) =>
        event.message(2, (kv) => kv.bytes(1, Buffer.from(".kvd/x")).number(3, REVISION + 1)),
      );
      stream.respond({ ":status": 200 });
      stream.write(responseAt(REVISION).flag(3, true).frame());
      stream.write(change.frame());
      return;
    }
    const isTxn = method === "Txn";
    if (isTxn) seen.txns++;
    stream.respond({ ":status": 200 }, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
    const response = responseAt(isTxn ? REVISION + 1 : REVISION)
      .flag(2, isTxn)
      .frame();
    if (isTxn) void txnsReleased.then(() => stream.end(response));
    else stream.end(response);
  });
  etcd.listen(0, "127.0.0.1");
  await once(etcd, "listening");
  const address = etcd.address();
  const port = typeof address === "object" ? address?.port : 0;
  gateway = new Gateway({
    endpoints: [`http://127.0.0.1:${port}`],
    tls: () => null,
    user: null,
    prefix: "",
    name: "g",
    clientUrls: ["http://127.0.0.1:1"],
    now: () => 0n,
    logger: silentLogger,
  });
});
afterEach(async () => {
  vi.restoreAllMocks();
  await gateway.close();
  etcd.close();
});

test("opens only one watch if startup is retried after a failed registration", async () => {
  failingGrant = 2; // the first grant only probes the quota

  await gateway.started;

  await vi.waitFor(() => expect(seen).toMatchObject({ grants: 4, watches: 1 }));
});

test("lists itself as a member even without a registry entry", async () => {
  await gateway.started;

  expect(gateway.members()).toMatchObject([{ id: gateway.id, clientUrls: ["http://127.0.0.1:1"] }]);
});

test("reports no leader while it is disconnected from etcd", async () => {
  await gateway.started;
  await vi.waitFor(() => expect(gateway.leader).toBe(gateway.id));

  isDisconnected = true;
  for (const session of sessions) session.destroy();

  await vi.waitFor(() => expect(gateway.leader).toBe("0"));
  isDisconnected = false;
});

test("drops a queued POST after its deadline", async () => {
  await gateway.started;
  const { txns } = seen;
  const { promise, resolve } = Promise.withResolvers<void>();
  txnsReleased = promise;
  const post = (): Promise<unknown> => Promise.resolve(gateway.do(newRequest("POST", "/1/q")));
  const both = Promise.allSettled([post(), post()]);
  await vi.waitUntil(() => seen.txns > txns);

  const now = performance.now() + 60_000;
  vi.spyOn(performance, "now").mockReturnValue(now);
  resolve();
  const [, second] = await both;

  expect(second).toMatchObject({ status: "rejected", reason: { errorCode: 300 } });
  expect(seen.txns).toBe(txns + 1);
});

test("drops a delayed write if its client has disconnected", async () => {
  await gateway.started;
  const { txns } = seen;
  isDisconnected = true;
  const client = new AbortController();
  const stays = new AbortController();
  const put = (key: string, { signal }: AbortController): Promise<unknown> =>
    Promise.resolve(gateway.do(newRequest("PUT", `/1/${key}`), { signal }));
  const both = Promise.allSettled([put("gone", client), put("waits", stays)]);
  await delay(300);

  client.abort();
  isDisconnected = false;
  const [gone] = await both;

  expect(gone).toMatchObject({ status: "rejected", reason: { errorCode: 300 } });
  expect(seen.txns).toBe(txns + 1);
});

test("drops a write that arrived during a process pause if its client has disconnected", async () => {
  await gateway.started;
  const { txns } = seen;
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 700);
  const client = new AbortController();

  const abandoned = gateway.do(newRequest("PUT", "/1/given-up"), client);
  client.abort();

  await expect(abandoned).rejects.toMatchObject({ errorCode: 300 });
  expect(seen.txns).toBe(txns);
});

test("blocks reads until the initial load completes", async () => {
  const read = Promise.resolve(gateway.do(newRequest("GET", "/1")));

  expect(await read.then(() => gateway.readiness.isReady)).toBe(true);
});

test("copies a request so that the caller can reuse it", async () => {
  await gateway.started;
  const execute = vi.spyOn(KeyWriter.prototype, "execute");
  const request = newRequest("POST", "/1/q");

  await Promise.allSettled(["a", "b"].map(async (val) => gateway.do(Object.assign(request, { val }))));

  expect(execute.mock.calls.map(([{ val }]) => val)).toEqual(["a", "b"]);
});

test.each(["/config/color", "/1/../x", "/10/a", "/"])(
  "rejects a write to %s, which is outside the key namespace",
  async (path) => {
    await gateway.started;
    const { txns } = seen;

    expect(() => gateway.do(newRequest("PUT", path))).toThrow(expect.objectContaining({ errorCode: 209 }));
    expect(seen.txns).toBe(txns);
  },
);
