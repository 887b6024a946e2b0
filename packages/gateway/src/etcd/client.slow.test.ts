import { once } from "node:events";
import { createServer, type Http2Server, type IncomingHttpHeaders, type ServerHttp2Stream } from "node:http2";
import { createServer as createTcpServer, type Server } from "node:net";
import { expect, test, vi } from "vitest";
import { EtcdClient } from "./client.ts";
import { Writer } from "@kv/server/internal/v3";

const TOKEN = "token.1";

const NOT_ENABLED = { "grpc-status": "9", "grpc-message": "etcdserver: authentication is not enabled" };
const NO_USER = { "grpc-status": "3", "grpc-message": "etcdserver: user name is empty" };
const BAD_TOKEN = { "grpc-status": "16", "grpc-message": "etcdserver: invalid auth token" };

/** Starts a successful response. */
function accept(stream: ServerHttp2Stream): void {
  stream.respond({ ":status": 200 }, { waitForTrailers: true });
  stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
}

/**
 * Handles calls, except each connection's first: that is the cluster identity probe, which this fake does not
 * implement.
 */
function onCall(
  etcd: Http2Server,
  handle: (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => void,
): void {
  const probed = new WeakSet<object>();
  etcd.on("stream", (stream: ServerHttp2Stream, headers) => {
    const { session } = stream;
    if (session === undefined || probed.has(session)) return handle(stream, headers);
    probed.add(session);
    stream.respond({ ":status": 200, "grpc-status": "12" }, { endStream: true });
  });
}

async function urlOf(etcd: Server | Http2Server): Promise<string> {
  etcd.listen(0, "127.0.0.1");
  await once(etcd, "listening");
  const address = etcd.address();
  return `http://127.0.0.1:${typeof address === "object" ? address?.port : 0}`;
}

test.each(["9", "14"])("fails abort from a learner that responds with status %s", async (status) => {
  const rejection = { "grpc-status": status, "grpc-message": "etcdserver: rpc not supported for learner" };
  const learner = createServer();
  onCall(learner, (stream) => stream.respond({ ":status": 200, ...rejection }, { endStream: true }));
  const member = createServer();
  onCall(member, (stream) => {
    accept(stream);
    stream.end(new Writer().number(4, 1).frame());
  });
  const client = new EtcdClient({
    endpoints: [await urlOf(learner), await urlOf(member)],
    tls: () => null,
    user: null,
    onEndpoint: () => undefined,
  });

  const { count } = await client.range({ key: Buffer.from("/a"), end: null, countOnly: true });

  expect(count).toBe(1);
  client.close();
  learner.close();
  member.close();
});

test("keeps working while authentication is enabled and disabled", async () => {
  let isAuthEnabled = false;
  const rejectionOf = (isLogin: boolean, token: unknown): Record<string, string> | null => {
    if (isLogin) return isAuthEnabled ? null : NOT_ENABLED;
    if (token === undefined) return isAuthEnabled ? NO_USER : null;
    // etcd 3.4 validates tokens even after authentication is disabled.
    return isAuthEnabled && token === TOKEN ? null : BAD_TOKEN;
  };
  const etcd = createServer();
  onCall(etcd, (stream, headers) => {
    const isLogin = headers[":path"] === "/etcdserverpb.Auth/Authenticate";
    const rejection = rejectionOf(isLogin, headers["token"]);
    if (rejection !== null) {
      stream.respond({ ":status": 200, ...rejection }, { endStream: true });
      return;
    }
    accept(stream);
    const response = new Writer();
    stream.end((isLogin ? response.bytes(2, Buffer.from(TOKEN)) : response.number(4, 1)).frame());
  });
  const client = new EtcdClient({
    endpoints: [await urlOf(etcd)],
    tls: () => null,
    user: { name: "gateway", password: "secret" },
    onEndpoint: () => undefined,
  });
  const counts: number[] = [];

  for (const isOn of [false, true, false]) {
    isAuthEnabled = isOn;
    counts.push((await client.range({ key: Buffer.from("/a"), end: null, countOnly: true })).count);
  }

  expect(counts).toStrictEqual([1, 1, 1]);
  client.close();
  etcd.close();
});

test("calls wait for a login in progress instead of opening a second connection", async () => {
  const tokens: unknown[] = [];
  let sessions = 0;
  const etcd = createServer();
  etcd.on("session", () => sessions++);
  const loggingIn = new Promise<void>((resolve) => {
    onCall(etcd, (stream, headers) => {
      const isLogin = headers[":path"] === "/etcdserverpb.Auth/Authenticate";
      stream.on("error", () => undefined);
      accept(stream);
      const response = new Writer();
      if (isLogin) {
        resolve();
        // simulates password hashing
        setTimeout(() => stream.end(response.bytes(2, Buffer.from(TOKEN)).frame()), 50);
        return;
      }
      tokens.push(headers["token"]);
      stream.end(response.number(4, 1).frame());
    });
  });
  const client = new EtcdClient({
    endpoints: [await urlOf(etcd)],
    tls: () => null,
    user: { name: "gateway", password: "secret" },
    onEndpoint: () => undefined,
  });
  const request = { key: Buffer.from("/a"), end: null, countOnly: true };

  const first = client.range(request);
  await loggingIn;
  await Promise.all([first, client.range(request)]);

  expect(tokens).toStrictEqual([TOKEN, TOKEN]);
  expect(sessions).toBe(1);
  client.close();
  etcd.close();
});

test("re-reads the password at each login", async () => {
  let password = "old";
  const etcd = createServer();
  onCall(etcd, (stream, headers) => {
    const isLogin = headers[":path"] === "/etcdserverpb.Auth/Authenticate";
    stream.once("data", (request: Buffer) => {
      if (isLogin ? !request.includes(password) : headers["token"] !== `token.${password}`) {
        stream.respond({ ":status": 200, ...BAD_TOKEN }, { endStream: true });
        return;
      }
      accept(stream);
      const response = new Writer();
      stream.end(
        (isLogin ? response.bytes(2, Buffer.from(`token.${password}`)) : response.number(4, 1)).frame(),
      );
    });
  });
  const client = new EtcdClient({
    endpoints: [await urlOf(etcd)],
    tls: () => null,
    user: { name: "gateway", password: () => Promise.resolve(password) },
    onEndpoint: () => undefined,
  });
  const request = { key: Buffer.from("/a"), end: null, countOnly: true };
  const counts = [(await client.range(request)).count];

  password = "new";
  counts.push((await client.range(request)).count);

  expect(counts).toStrictEqual([1, 1]);
  client.close();
  etcd.close();
});

test("falls back to the previous password until etcd accepts the new one", async () => {
  const wrong = {
    "grpc-status": "3",
    "grpc-message": "etcdserver: authentication failed, invalid user ID or password",
  };
  let password = "old";
  let logins = 0;
  let hasEnded = false;
  const etcd = createServer();
  onCall(etcd, (stream, headers) => {
    const isLogin = headers[":path"] === "/etcdserverpb.Auth/Authenticate";
    stream.once("data", (request: Buffer) => {
      const isRejected = isLogin ? !request.includes("old") : hasEnded && headers["token"] !== "token.2";
      if (isRejected) {
        stream.respond({ ":status": 200, ...(isLogin ? wrong : BAD_TOKEN) }, { endStream: true });
        return;
      }
      accept(stream);
      const response = new Writer();
      stream.end(
        (isLogin ? response.bytes(2, Buffer.from(`token.${++logins}`)) : response.number(4, 1)).frame(),
      );
    });
  });
  const client = new EtcdClient({
    endpoints: [await urlOf(etcd)],
    tls: () => null,
    user: { name: "gateway", password: () => Promise.resolve(password) },
    onEndpoint: () => undefined,
  });
  const request = { key: Buffer.from("/a"), end: null, countOnly: true };
  const counts = [(await client.range(request)).count];

  password = "new";
  hasEnded = true; // a JWT expires every five minutes
  counts.push((await client.range(request)).count);

  expect(counts).toStrictEqual([1, 1]);
  client.close();
  etcd.close();
});

test("closes a connection on which login fails", async () => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  const rejection = { "grpc-status": "14", "grpc-message": "etcdserver: no leader" };
  const etcd = createServer();
  onCall(etcd, (stream) => stream.respond({ ":status": 200, ...rejection }, { endStream: true }));
  const closed = new Promise<void>((resolve) => {
    etcd.once("session", (session) => session.once("close", resolve));
  });
  const client = new EtcdClient({
    endpoints: [await urlOf(etcd)],
    tls: () => null,
    user: { name: "gateway", password: "secret" },
    onEndpoint: () => undefined,
  });

  await expect(client.keepLeaseAlive(1n)).rejects.toThrow("no leader");
  vi.runOnlyPendingTimers();

  await closed;
  vi.useRealTimers();
  client.close();
  etcd.close();
});

test("reports why all endpoints failed, and again when the reason changes", async () => {
  const reported: (string | null)[] = [];
  const first = createTcpServer((socket) => {
    socket.on("error", () => undefined);
    socket.write("HTTP/1.1 400 Bad Request\r\n\r\n");
  });
  const second = createTcpServer();
  const urls = [await urlOf(first), await urlOf(second)];
  for (const server of [first, second]) server.close();
  const client = new EtcdClient({
    endpoints: urls,
    tls: () => null,
    user: null,
    onEndpoint: (_endpoint, reason) => reported.push(reason),
  });
  const fail = (): Promise<unknown> => expect(client.keepLeaseAlive(1n)).rejects.toThrow("cannot be reached");

  await fail();
  await fail();
  first.listen(Number(new URL(urls[0] ?? "").port), "127.0.0.1");
  await once(first, "listening");
  await fail();
  await fail();

  expect(reported).toHaveLength(2);
  for (const url of urls) expect(reported[0]).toContain(`${url} cannot be reached: connect ECONNREFUSED`);
  expect(reported[1]).toContain(`${urls[0]} cannot be reached: Protocol error`);
  client.close();
  first.close();
});

test("renews a lease on the next attempt after the token expired", async () => {
  let logins = 0;
  const etcd = createServer();
  onCall(etcd, (stream, headers) => {
    stream.on("error", () => undefined);
    if (headers[":path"] === "/etcdserverpb.Auth/Authenticate") {
      accept(stream);
      stream.end(new Writer().bytes(2, Buffer.from(`token.${++logins}`)).frame());
    } else if (headers["token"] === TOKEN) {
      stream.respond({ ":status": 200, ...BAD_TOKEN }, { endStream: true });
    } else {
      stream.respond({ ":status": 200 });
      stream.write(new Writer().number(3, 10).frame());
    }
  });
  const client = new EtcdClient({
    endpoints: [await urlOf(etcd)],
    tls: () => null,
    user: { name: "gateway", password: "secret" },
    onEndpoint: () => undefined,
  });

  await expect(client.keepLeaseAlive(1n)).rejects.toThrow("invalid auth token");
  expect(await client.keepLeaseAlive(1n)).toBe(true);

  client.close();
  etcd.close();
});

test("replaces a token after a timeout, as needed after a snapshot restore", async () => {
  let logins = 0;
  const etcd = createServer();
  onCall(etcd, (stream, headers) => {
    stream.on("error", () => undefined);
    if (headers["token"] === TOKEN) {
      stream.respond({ ":status": 200, "grpc-status": "4" }, { endStream: true });
      return;
    }
    accept(stream);
    const isLogin = headers[":path"] === "/etcdserverpb.Auth/Authenticate";
    const response = new Writer();
    stream.end(
      (isLogin ? response.bytes(2, Buffer.from(`token.${++logins}`)) : response.number(4, 1)).frame(),
    );
  });
  const client = new EtcdClient({
    endpoints: [await urlOf(etcd)],
    tls: () => null,
    user: { name: "gateway", password: "secret" },
    onEndpoint: () => undefined,
  });

  const { count } = await client.range({ key: Buffer.from("/a"), end: null, countOnly: true });

  expect([count, logins]).toEqual([1, 2]);
  client.close();
  etcd.close();
});

test("calls onBytes before a watch response is complete", async () => {
  const etcd = createServer();
  onCall(etcd, (stream) => {
    stream.on("error", () => undefined);
    accept(stream);
    stream.write(new Writer().number(3, 1).frame().subarray(0, 3));
  });
  const endpoints = [await urlOf(etcd)];
  const client = new EtcdClient({ endpoints, tls: () => null, user: null, onEndpoint: () => undefined });
  const watch = new AbortController();
  const onBytes = vi.fn(() => watch.abort());

  const first = await client.watch({ key: Buffer.from("/a"), end: null }, 1, watch.signal, onBytes).next();

  expect([first.done, onBytes.mock.calls.length]).toStrictEqual([true, 1]);
  client.close();
  etcd.close();
});

test("replaces the token if etcd does not confirm a watch", async () => {
  let logins = 0;
  const etcd = createServer();
  const requested = Promise.withResolvers<void>();
  onCall(etcd, (stream, headers) => {
    stream.on("error", () => undefined);
    if (headers["token"] === TOKEN) {
      requested.resolve();
      return;
    }
    accept(stream);
    const isLogin = headers[":path"] === "/etcdserverpb.Auth/Authenticate";
    const response = new Writer();
    stream.end(
      (isLogin ? response.bytes(2, Buffer.from(`token.${++logins}`)) : response.number(4, 1)).frame(),
    );
  });
  const client = new EtcdClient({
    endpoints: [await urlOf(etcd)],
    tls: () => null,
    user: { name: "gateway", password: "secret" },
    onEndpoint: () => undefined,
  });
  const range = { key: Buffer.from("/a"), end: null };
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  const first = client.watch(range, 1, new AbortController().signal).next();
  await requested.promise;

  vi.advanceTimersByTime(7_000);
  vi.useRealTimers();

  expect((await client.range({ ...range, countOnly: true })).count).toBe(1);
  expect(logins).toBe(2);
  client.close();
  await first;
  etcd.close();
});

test("reports a leaderless cluster once across retries", async () => {
  let callCount = 0;
  const etcds = [createServer(), createServer()];
  for (const etcd of etcds)
    onCall(etcd, (stream) => {
      if (++callCount <= 4) {
        const rejection = { "grpc-status": "14", "grpc-message": "etcdserver: no leader" };
        stream.respond({ ":status": 200, ...rejection }, { endStream: true });
        return;
      }
      accept(stream);
      stream.end(new Writer().number(4, 1).frame());
    });
  const reported: (string | null)[] = [];
  const endpoints = await Promise.all(etcds.map(urlOf));
  const client = new EtcdClient({
    endpoints,
    tls: () => null,
    user: null,
    onEndpoint: (endpoint, reason) => reported.push(endpoint ?? reason),
  });

  await client.range({ key: Buffer.from("/a"), end: null, countOnly: true });

  expect(reported).toEqual(["etcdserver: no leader", endpoints[0]]);
  client.close();
  for (const etcd of etcds) etcd.close();
});

test("retries a proposal that was dropped during a leadership transfer", async () => {
  const etcd = createServer();
  let count = 0;
  onCall(etcd, (stream) => {
    if (++count === 1) {
      const rejection = { "grpc-status": "2", "grpc-message": "raft proposal dropped" };
      stream.respond({ ":status": 200, ...rejection }, { endStream: true });
      return;
    }
    accept(stream);
    stream.end(new Writer().flag(2, true).frame());
  });
  const endpoints = [await urlOf(etcd)];
  const client = new EtcdClient({ endpoints, tls: () => null, user: null, onEndpoint: () => undefined });
  const removal = { key: Buffer.from("/a"), end: null, value: null };

  expect((await client.txn({ compares: [], changes: [removal] })).succeeded).toBe(true);

  expect(count).toBe(2);
  client.close();
  etcd.close();
});

test("does not count a cancelled write as a response from etcd", async () => {
  const etcd = createServer();
  const rejection = { "grpc-status": "14", "grpc-message": "etcdserver: no leader" };
  onCall(etcd, (stream) => stream.respond({ ":status": 200, ...rejection }, { endStream: true }));
  const reported: (string | null)[] = [];
  const client = new EtcdClient({
    endpoints: [await urlOf(etcd)],
    tls: () => null,
    user: null,
    onEndpoint: (endpoint, reason) => reported.push(endpoint ?? reason),
  });
  const removal = { key: Buffer.from("/a"), end: null, value: null };
  let pollCount = 0;

  const write = client.txn({ compares: [], changes: [removal] }, () => ++pollCount > 1);

  await expect(write).rejects.toMatchObject({ message: "the client has disconnected" });
  expect(reported).toEqual(["etcdserver: no leader"]);
  client.close();
  etcd.close();
});

test("learns the raft term from lease renewals", async () => {
  let term = 0;
  const etcd = createServer();
  onCall(etcd, (stream) => {
    stream.on("error", () => undefined);
    stream.respond({ ":status": 200 });
    const response = new Writer().message(1, (header) => header.number(4, term));
    stream.write(response.number(3, 10).frame());
  });
  const endpoints = [await urlOf(etcd)];
  const client = new EtcdClient({ endpoints, tls: () => null, user: null, onEndpoint: () => undefined });
  const terms: number[] = [];

  for (term of [5, 7]) {
    await client.keepLeaseAlive(1n);
    terms.push(client.raftTerm);
  }

  expect(terms).toStrictEqual([5, 7]);
  client.close();
  etcd.close();
});

test("a renewal sent before an election does not restore the old term", async () => {
  const etcd = createServer();
  const { promise: renewed, resolve: renew } = Promise.withResolvers<void>();
  const requested = new Promise<void>((resolve) => {
    onCall(etcd, (stream, headers) => {
      stream.on("error", () => undefined);
      accept(stream);
      const isRenewal = headers[":path"] === "/etcdserverpb.Lease/LeaseKeepAlive";
      const response = new Writer().message(1, (header) => header.number(4, isRenewal ? 5 : 6));
      if (isRenewal) {
        void renewed.then(() => stream.write(response.number(3, 10).frame()));
        resolve();
      } else stream.end(response.frame());
    });
  });
  const endpoints = [await urlOf(etcd)];
  const client = new EtcdClient({ endpoints, tls: () => null, user: null, onEndpoint: () => undefined });

  const renewal = client.keepLeaseAlive(1n);
  await requested;
  await client.txn({ compares: [], changes: [] });
  renew();
  await renewal;

  expect(client.raftTerm).toBe(6);
  client.close();
  etcd.close();
});

test("lease renewals do not leak abort signals", async () => {
  using joined = vi.spyOn(AbortSignal, "any"); // Node 22 retains the result while any source signal lives
  const etcd = createServer();
  onCall(etcd, (stream) => {
    stream.on("error", () => undefined);
    stream.respond({ ":status": 200 });
    stream.write(new Writer().number(3, 10).frame());
  });
  const endpoints = [await urlOf(etcd)];
  const client = new EtcdClient({ endpoints, tls: () => null, user: null, onEndpoint: () => undefined });

  expect(await client.keepLeaseAlive(1n)).toBe(true);

  expect(joined).not.toHaveBeenCalled();
  client.close();
  etcd.close();
});

test("retries if credential files are unreadable during a rotation", async () => {
  const etcd = createServer();
  const sessions: { destroy(): void }[] = [];
  etcd.on("session", (session) => sessions.push(session));
  let isTokenExpired = false;
  onCall(etcd, (stream, headers) => {
    const isLogin = String(headers[":path"]).endsWith("/Authenticate");
    if (!isLogin && isTokenExpired) {
      isTokenExpired = false;
      return stream.respond({ ":status": 200, ...BAD_TOKEN }, { endStream: true });
    }
    accept(stream);
    stream.end((isLogin ? new Writer().bytes(2, Buffer.from(TOKEN)) : new Writer().number(4, 1)).frame());
  });
  const tls = vi.fn<() => null>(() => null);
  const password = vi.fn<() => Promise<string>>(() => Promise.resolve("secret"));
  const client = new EtcdClient({
    endpoints: [await urlOf(etcd)],
    tls,
    user: { name: "u", password },
    onEndpoint: () => undefined,
  });
  const read = async (): Promise<number> =>
    (await client.range({ key: Buffer.from("/a"), end: null, countOnly: true })).count;
  await read();

  tls.mockImplementationOnce(() => {
    throw new Error("no such file");
  });
  for (const session of sessions) session.destroy();
  expect(await read()).toBe(1);
  password.mockRejectedValueOnce(new Error("no such file"));
  isTokenExpired = true;
  await expect(read()).rejects.toMatchObject({ name: "RpcError", isEndpointError: true });
  isTokenExpired = true;
  expect(await read()).toBe(1);

  expect(tls.mock.results.map(({ type }) => type)).toContain("throw");
  expect(password).toHaveBeenCalledTimes(3);
  client.close();
  etcd.close();
});
