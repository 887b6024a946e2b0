import dns from "node:dns";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer, type Http2Server, type ServerHttp2Stream } from "node:http2";
import net from "node:net";
import process from "node:process";
import { expect, test, vi } from "vitest";
import { Connection, type EtcdHosts } from "./connection.ts";

async function listen(server: Http2Server): Promise<number> {
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = server.address();
  return typeof address === "object" && address !== null ? address.port : 0;
}

test.each([
  ["100% of the backends are gone", "100% of the backends are gone"],
  ["etcdserver: caf%C3%A9", "etcdserver: caf\u00e9"],
])("decodes the error message %j", async (sent, expected) => {
  const server = createServer();
  server.on("stream", (stream: ServerHttp2Stream) =>
    stream.respond({ ":status": 200, "grpc-status": "2", "grpc-message": sent }, { endStream: true }),
  );
  const connection = await Connection.open(`http://127.0.0.1:${await listen(server)}`, null);

  await expect(connection.call("/x", Buffer.alloc(5), "", 5_000)).rejects.toThrow(expected);

  connection.close();
  server.close();
});

/** Returns the error of a call that gets these response headers and body. */
async function failureOf(head: Readonly<Record<string, string | number>>, body = ""): Promise<unknown> {
  const server = createServer();
  server.on("stream", (stream: ServerHttp2Stream) => {
    stream.on("error", () => undefined);
    stream.respond(head);
    stream.end(body);
  });
  const connection = await Connection.open(`http://127.0.0.1:${await listen(server)}`, null);
  const failure = await connection.call("/x", Buffer.alloc(5), "", 5_000).catch((error: unknown) => error);
  connection.close();
  server.close();
  return failure;
}

test.each([
  ["mvcc: required revision has been compacted", "isCompacted"],
  ["mvcc: required revision is a future revision", "isFutureRevision"],
  ["mvcc: database space exceeded", "isNoSpace"],
  ["invalid auth token", "isTokenRejected"],
  ["user name is empty", "isTokenRejected"],
  ["permission denied", "isAuthError"],
  ["no leader", "isEndpointError"],
  ["request timed out", "isEndpointError"],
])("classifies %j if etcd grpc-proxy has dropped its status", async (words, property) => {
  const head = { ":status": 200, "grpc-status": "2", "grpc-message": `etcdserver: ${words}` };

  expect(await failureOf(head)).toHaveProperty(property, true);
});

test("reports the HTTP status of a proxy's error page", async () => {
  expect(await failureOf({ ":status": 502 }, "<html>Bad Gateway</html>")).toMatchObject({
    message: "received a non-gRPC response with HTTP status 502",
    isEndpointError: true,
    isWithoutEffect: false,
  });
});

test("does not fail over if a proxy rejects an oversized request", async () => {
  expect(await failureOf({ ":status": 413 }, "<html>")).toMatchObject({
    message: expect.stringContaining("too large"),
    isEndpointError: false,
  });
});

test("times out a custom DNS lookup that never returns", async () => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  const { promise: requested, resolve } = Promise.withResolvers<void>();
  const opened = Connection.open("http://etcd.example", null, { lookup: () => resolve(), doubt: () => {} });
  await requested;

  vi.advanceTimersByTime(6_000);
  vi.useRealTimers();

  await expect(opened).rejects.toThrow("no DNS response within 6 s");
});

test("sets no timeout on the system's DNS lookup", async () => {
  const server = createServer();
  const port = await listen(server);
  const { promise: requested, resolve } = Promise.withResolvers<(...response: unknown[]) => void>();
  using _ = vi.spyOn(dns, "lookup").mockImplementation((...words: unknown[]) => resolve(words[2] as never));
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  const opened = Connection.open(`http://etcd.example:${port}`, null);
  const response = await requested;

  vi.advanceTimersByTime(10_000);
  vi.useRealTimers();
  response(null, [{ address: "127.0.0.1", family: 4 }]);

  const connection = await opened;
  expect(connection.isUsable).toBe(true);
  connection.close();
  server.close();
});

test("excludes DNS lookup time from the connect timeout", async () => {
  const server = createServer();
  const port = await listen(server);
  const invalidated: string[] = [];
  const hosts: EtcdHosts = {
    lookup: (_name, _options, response) =>
      setTimeout(response, 3_200, null, [{ address: "127.0.0.1", family: 4 }]),
    doubt: (name) => invalidated.push(name),
  };

  const connection = await Connection.open(`http://etcd.example:${port}`, null, hosts);

  expect(invalidated).toStrictEqual([]);
  connection.close();
  await connection.closed;
  expect(invalidated).toStrictEqual(["etcd.example"]); // its address may have changed
  server.close();
});

test("a call on a closed connection has no effect", async () => {
  const server = createServer();
  const connection = await Connection.open(`http://127.0.0.1:${await listen(server)}`, null);
  connection.close();
  await connection.closed;

  await expect(connection.call("/x", Buffer.alloc(5), "", 5_000)).rejects.toMatchObject({
    isWithoutEffect: true,
  });

  server.close();
});

/** Reports whether the connection to a local port has a TCP keepalive timer (`02` in /proc/net/tcp). */
async function isProbed(port: number): Promise<boolean> {
  const remote = `0100007F:${port.toString(16).toUpperCase().padStart(4, "0")}`;
  const rows = (await readFile("/proc/net/tcp", "utf8")).split("\n").map((line) => line.trim().split(/\s+/));
  return rows.some(([, , to, state, , timer]) => to === remote && state === "01" && timer?.startsWith("02:"));
}

test.skipIf(process.platform !== "linux")(
  "uses TCP keepalive to detect a dead peer after GOAWAY",
  async () => {
    const server = createServer();
    const opened = Promise.withResolvers<ServerHttp2Stream>();
    server.on("stream", (stream: ServerHttp2Stream) => {
      stream.on("error", () => undefined);
      stream.respond({ ":status": 200 });
      opened.resolve(stream);
    });
    const port = await listen(server);
    const connection = await Connection.open(`http://127.0.0.1:${port}`, null);
    const abort = new AbortController();
    const watch = connection.stream("/x", Buffer.alloc(5), "", abort.signal).next();

    (await opened.promise).session?.goaway();
    await connection.closed;

    expect(connection.isUsable).toBe(false);
    await vi.waitFor(async () => expect(await isProbed(port)).toBe(true));
    abort.abort();
    expect((await watch).done).toBe(true);
    connection.close();
    server.close();
  },
);

test("allows a distant etcd enough time at each of several addresses", async () => {
  const server = createServer();
  const port = await listen(server);
  using connect = vi.spyOn(net, "connect");

  const connection = await Connection.open(`http://127.0.0.1:${port}`, null);

  expect(connect).toHaveBeenCalledWith(expect.objectContaining({ autoSelectFamilyAttemptTimeout: 750 }));
  connection.close();
  server.close();
});
