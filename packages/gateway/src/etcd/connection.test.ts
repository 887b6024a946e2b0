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
])("a refusal that says %j ends the call, and nothing else", async (sent, expected) => {
  const server = createServer();
  server.on("stream", (stream) =>
    stream.respond({ ":status": 200, "grpc-status": "2", "grpc-message": sent }, { endStream: true }),
  );
  const connection = await Connection.open(`http://127.0.0.1:${await listen(server)}`, null);

  await expect(connection.call("/x", Buffer.alloc(5), "", 5_000)).rejects.toThrow(expected);

  connection.close();
  server.close();
});

/** The failure of a call that is answered with this head and this body. */
async function failureOf(head: Readonly<Record<string, string | number>>, body = ""): Promise<unknown> {
  const server = createServer();
  server.on("stream", (stream) => {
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
  ["mvcc: required revision is a future revision", "isOfFuture"],
  ["mvcc: database space exceeded", "isNoSpace"],
  ["invalid auth token", "isTokenRefused"],
  ["user name is empty", "isTokenRefused"],
  ["permission denied", "isOfUser"],
  ["no leader", "isOfEndpoint"],
  ["request timed out", "isOfEndpoint"],
])("%j is understood where etcd's own proxy has dropped its status", async (words, meaning) => {
  const head = { ":status": 200, "grpc-status": "2", "grpc-message": `etcdserver: ${words}` };

  expect(await failureOf(head)).toHaveProperty(meaning, true);
});

test("the page of a proxy that has no etcd is told by its status", async () => {
  expect(await failureOf({ ":status": 502 }, "<html>Bad Gateway</html>")).toMatchObject({
    message: "no etcd has answered, but something else with HTTP status 502",
    isOfEndpoint: true,
    isWithoutEffect: false,
  });
});

test("a request that is too large for a proxy is no reason to leave it", async () => {
  expect(await failureOf({ ":status": 413 }, "<html>")).toMatchObject({
    message: expect.stringContaining("too large"),
    isOfEndpoint: false,
  });
});

test("a name that no name server answers for is given up", async () => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  const { promise: asked, resolve } = Promise.withResolvers<void>();
  const opened = Connection.open("http://etcd.example", null, { lookup: () => resolve(), doubt: () => {} });
  await asked;

  vi.advanceTimersByTime(6_000);
  vi.useRealTimers();

  await expect(opened).rejects.toThrow("no answer of the DNS within 6 s");
});

test("the system is waited for, however long it takes to find a name", async () => {
  const server = createServer();
  const port = await listen(server);
  const { promise: asked, resolve } = Promise.withResolvers<(...answer: unknown[]) => void>();
  using _ = vi.spyOn(dns, "lookup").mockImplementation((...words: unknown[]) => resolve(words[2] as never));
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  const opened = Connection.open(`http://etcd.example:${port}`, null);
  const answer = await asked;

  vi.advanceTimersByTime(10_000);
  vi.useRealTimers();
  answer(null, [{ address: "127.0.0.1", family: 4 }]);

  const connection = await opened;
  expect(connection.isUsable).toBe(true);
  connection.close();
  server.close();
});

test("the time that a name takes to be looked up does not count against etcd", async () => {
  const server = createServer();
  const port = await listen(server);
  const doubted: string[] = [];
  const hosts: EtcdHosts = {
    lookup: (_name, _options, answer) =>
      setTimeout(answer, 3_200, null, [{ address: "127.0.0.1", family: 4 }]),
    doubt: (name) => doubted.push(name),
  };

  const connection = await Connection.open(`http://etcd.example:${port}`, null, hosts);

  expect(doubted).toStrictEqual([]);
  connection.close();
  await connection.closed;
  expect(doubted).toStrictEqual(["etcd.example"]); // it may have moved
  server.close();
});

test("a call on a connection that has ended has had no effect", async () => {
  const server = createServer();
  const connection = await Connection.open(`http://127.0.0.1:${await listen(server)}`, null);
  connection.close();
  await connection.closed;

  await expect(connection.call("/x", Buffer.alloc(5), "", 5_000)).rejects.toMatchObject({
    isWithoutEffect: true,
  });

  server.close();
});

/** Whether the system itself looks after the one connection to a local port: a timer `02` in /proc/net/tcp. */
async function isProbed(port: number): Promise<boolean> {
  const remote = `0100007F:${port.toString(16).toUpperCase().padStart(4, "0")}`;
  const rows = (await readFile("/proc/net/tcp", "utf8")).split("\n").map((line) => line.trim().split(/\s+/));
  return rows.some(([, , to, state, , timer]) => to === remote && state === "01" && timer?.startsWith("02:"));
}

test.skipIf(process.platform !== "linux")(
  "a watch on a connection that takes no new calls is not left alone: its partner may be gone without a word",
  async () => {
    const server = createServer();
    const opened = Promise.withResolvers<ServerHttp2Stream>();
    server.on("stream", (stream) => {
      stream.on("error", () => undefined);
      stream.respond({ ":status": 200 });
      opened.resolve(stream);
    });
    const port = await listen(server);
    const connection = await Connection.open(`http://127.0.0.1:${port}`, null);
    const over = new AbortController();
    const watch = connection.stream("/x", Buffer.alloc(5), "", over.signal).next();

    (await opened.promise).session?.goaway();
    await connection.closed;

    expect(connection.isUsable).toBe(false);
    await vi.waitFor(async () => expect(await isProbed(port)).toBe(true));
    over.abort();
    expect((await watch).done).toBe(true);
    connection.close();
    server.close();
  },
);

test("an etcd that is far away has time to answer at one address of several", async () => {
  const server = createServer();
  const port = await listen(server);
  using connect = vi.spyOn(net, "connect");

  const connection = await Connection.open(`http://127.0.0.1:${port}`, null);

  expect(connect).toHaveBeenCalledWith(expect.objectContaining({ autoSelectFamilyAttemptTimeout: 750 }));
  connection.close();
  server.close();
});
