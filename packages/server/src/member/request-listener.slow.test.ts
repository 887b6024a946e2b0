import { once } from "node:events";
import {
  createServer as createHttpServer,
  get,
  request,
  type RequestListener as NodeListener,
  type ServerResponse,
} from "node:http";
import { connect, createServer as createHttp2Server } from "node:http2";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { createGzip } from "node:zlib";
import { expect, test, vi } from "vitest";
import { createServer, type EtcdServer } from "../server.ts";
import { rememberingLogger, temporaryDirectory } from "../../test/support/server.ts";
import { requestListener } from "./request-listener.ts";

interface App extends AsyncDisposable {
  readonly member: EtcdServer;
  readonly url: string;
  readonly lines: readonly string[];
}

/** Starts an HTTP application with an embedded, minimally configured member. */
async function startApp(
  listenerOf: (kv: ReturnType<typeof requestListener>) => NodeListener = (kv) => kv,
  options: Parameters<typeof requestListener>[1] = {},
): Promise<App> {
  const directory = await temporaryDirectory();
  const lines: string[] = [];
  const member = await createServer({ name: "one", dataDir: directory.path });
  const kv = requestListener(member, { ...options, logger: rememberingLogger(lines) });
  const http = createHttpServer(listenerOf(kv)).listen(0, "127.0.0.1");
  await once(http, "listening");
  return {
    member,
    lines,
    url: `http://127.0.0.1:${(http.address() as AddressInfo).port}`,
    async [Symbol.asyncDispose]() {
      await member.close();
      http.closeAllConnections();
      http.close();
      await directory[Symbol.asyncDispose]();
    },
  };
}

const form = { method: "PUT", body: new URLSearchParams({ value: "1" }) };

test("serves requests when mounted in an existing HTTP server", async () => {
  await using app = await startApp();

  const written = await fetch(`${app.url}/v2/keys/a`, form);
  const read = await fetch(`${app.url}/v2/keys/a`);

  expect([written.status, written.headers.get("x-etcd-index")]).toStrictEqual([201, "4"]);
  expect(await read.json()).toMatchObject({ action: "get", node: { key: "/a", value: "1" } });
  expect((await fetch(`${app.url}/else`)).status).toBe(404);
  expect((await fetch(`${app.url}/kv/features`)).status).toBe(404);
});

test("serves transactions and watch streams with kvApi", async () => {
  await using app = await startApp(undefined, { kvApi: true });
  await vi.waitUntil(() => app.member.clusterVersion, { timeout: 20_000 });
  await fetch(`${app.url}/kv/level`, { method: "PUT", body: '{"level":3}' });
  const [stream] = await once(get(`${app.url}/kv/watch?key=/a`), "response");

  const body = JSON.stringify({ writes: [{ op: "set", key: "/a", value: "mounted" }] });
  expect((await fetch(`${app.url}/kv/txn`, { method: "POST", body })).status).toBe(200);

  let events = "";
  for await (const chunk of stream) if ((events += String(chunk)).includes("mounted")) break;
  expect(events).toContain('"value":"mounted"');
});

test.each(["/%762/keys/a", "http://host/v2/keys/a"])("%s does not bypass a check for /v2", async (path) => {
  await using app = await startApp();
  await fetch(`${app.url}/v2/keys/a`, form);

  const [response] = await once(get(app.url, { path }), "response");

  expect(response).toMatchObject({ statusCode: 404 });
});

test("passes other requests to the application unchanged", async () => {
  await using app = await startApp((kv) => (incoming, outgoing) => {
    kv(incoming, outgoing, () => {
      void text(incoming).then((body) => outgoing.end(`${incoming.method} ${incoming.url} ${body}`));
    });
  });

  expect(await (await fetch(`${app.url}/v2x?a=b`, form)).text()).toBe("PUT /v2x?a=b value=1");
  expect((await fetch(`${app.url}/v2/keys/a`, form)).status).toBe(201);
  expect((await fetch(`${app.url}/health?x`)).status).toBe(200);
  expect((await fetch(`${app.url}/v2/no-such-thing`)).status).toBe(404);
});

test("returns an error instead of writing an empty value if the body was already read", async () => {
  await using app = await startApp((kv) => (incoming, outgoing) => {
    void text(incoming).then(() => kv(incoming, outgoing));
  });

  const response = await fetch(`${app.url}/v2/keys/a`, form);

  expect([response.status, await response.text()]).toStrictEqual([
    500,
    expect.stringMatching(/was already read/),
  ]);
  expect(app.lines).toContainEqual(expect.stringMatching(/code=body-already-read/));
});

test("closing the member ends watches but not the application's responses", async () => {
  const own: ServerResponse[] = [];
  await using app = await startApp((kv) => (incoming, outgoing) => {
    kv(incoming, outgoing, () => {
      own.push(outgoing);
      outgoing.flushHeaders();
    });
  });
  const watch = await fetch(`${app.url}/v2/keys/a?wait=true&stream=true`);
  const other = await fetch(`${app.url}/own`);

  await app.member.close();

  await expect(watch.text()).rejects.toThrow();
  own[0]?.end("done");
  expect(await other.text()).toBe("done");
});

test("keeps the connection open if the application responds first", async () => {
  const sockets = new Set();
  await using app = await startApp((kv) => (incoming, outgoing) => {
    sockets.add(incoming.socket);
    kv(incoming, outgoing);
    if (incoming.url?.includes("value") === true) outgoing.writeHead(503).end("too slow");
  });
  await fetch(`${app.url}/v2/keys/first`, form); // later writes need not wait for a leader

  const response = await fetch(`${app.url}/v2/keys/a?value=1`, { method: "PUT" });

  expect([response.status, await response.text()]).toStrictEqual([503, "too slow"]);
  await vi.waitFor(async () => {
    expect(await (await fetch(`${app.url}/v2/keys/a?quorum=true`)).json()).toHaveProperty("node.value", "1");
  }, 20_000);
  expect([...sockets]).not.toContainEqual(expect.objectContaining({ destroyed: true }));
  expect(app.lines).toStrictEqual([]);
});

test("does not execute a write that the application has already responded to", async () => {
  await using app = await startApp((kv) => (incoming, outgoing) => {
    if (incoming.url?.includes("value") === true) outgoing.writeHead(503).end();
    kv(incoming, outgoing);
  });
  await fetch(`${app.url}/v2/keys/first`, form); // later writes need not wait for a leader

  await fetch(`${app.url}/v2/keys/a?value=1`, { method: "PUT" });

  expect((await fetch(`${app.url}/v2/keys/a?quorum=true`)).status).toBe(404);
});

test.each([
  ["DELETE", "/v2/keys/a"],
  ["PUT", "/v2/keys/a?value=older"],
  ["GET", "/v2/keys/a?wait=true"],
])("%s %s has no effect if the client disconnects during middleware", async (method, path) => {
  const held = Promise.withResolvers<{ outgoing: ServerResponse; resume: () => void }>();
  await using app = await startApp((kv) => (incoming, outgoing) => {
    if (incoming.headers["slow"] === undefined) kv(incoming, outgoing);
    else held.resolve({ outgoing, resume: () => kv(incoming, outgoing) });
  });
  const older = request(app.url + path, { method, headers: { slow: "1" } }).end();
  const { outgoing, resume } = await held.promise;
  await Promise.all([once(outgoing, "close"), once(older.destroy(), "error")]);
  await fetch(`${app.url}/v2/keys/a`, form);

  resume();

  expect(await (await fetch(`${app.url}/v2/keys/a?quorum=true`)).json()).toHaveProperty("node.value", "1");
  expect(app.member.storeStats().watchers).toBe(0);
});

test.each(["before", "after"])("removes a watch that the application ends %s its head", async (when) => {
  const watches: ServerResponse[] = [];
  await using app = await startApp((kv) => (incoming, outgoing) => {
    kv(incoming, outgoing);
    if (incoming.url?.includes("wait") !== true) return;
    if (when === "before") outgoing.end();
    watches.push(outgoing);
  });
  const watch = await fetch(`${app.url}/v2/keys/a?wait=true&stream=true`);

  watches[0]?.end();

  expect(await watch.text()).toBe("");
  await vi.waitFor(async () => {
    expect(await (await fetch(`${app.url}/v2/stats/store`)).json()).toHaveProperty("watchers", 0);
  }, 3_000); // shorter than the keep-alive timeout
  expect((await fetch(`${app.url}/v2/keys/a`, form)).status).toBe(201);
  expect(app.lines).toStrictEqual([]);
});

test("passes headers to a writeHead hook as an object and survives if it throws", async () => {
  const seen: unknown[] = [];
  await using app = await startApp((kv) => (incoming, outgoing) => {
    if (incoming.method === "PUT") {
      vi.spyOn(outgoing, "writeHead").mockImplementation((_, headers) => {
        seen.push(headers);
        throw new Error("the hook has failed");
      });
    }
    kv(incoming, outgoing);
  });

  await expect(fetch(`${app.url}/v2/keys/a`, form)).rejects.toThrow("fetch failed");

  expect(seen).toStrictEqual([expect.objectContaining({ "Content-Type": "application/json" })]);
  expect(app.lines).toStrictEqual([expect.stringContaining("streaming response aborted")]);
  expect((await fetch(`${app.url}/v2/keys/a`)).status).toBe(200);
});

test("flushes stream events through compression middleware", async () => {
  await using app = await startApp((kv) => (incoming, outgoing) => {
    if (incoming.method === "GET") {
      const gzip = createGzip().on(
        "data",
        outgoing.setHeader("Content-Encoding", "gzip").write.bind(outgoing),
      );
      Object.assign(outgoing, { write: (chunk: string) => gzip.write(chunk), flush: () => gzip.flush() });
    }
    kv(incoming, outgoing);
  });
  const watch = await fetch(`${app.url}/v2/keys/a?wait=true&stream=true`);

  await fetch(`${app.url}/v2/keys/a`, form);

  const first = await watch.body?.pipeThrough(new TextDecoderStream()).getReader().read();
  expect(first?.value).toContain('"value":"1"');
});

test("reads an HTTP/2 body without Content-Length", async () => {
  await using app = await startApp();
  const server = createHttp2Server(requestListener(app.member) as never).listen(0, "127.0.0.1");
  await once(server, "listening");
  const session = connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  const head = { ":method": "PUT", "content-type": "application/x-www-form-urlencoded" };

  const withBody = await text(session.request({ ...head, ":path": "/v2/keys/a" }).end("value=1"));
  const without = await text(
    session.request({ ...head, ":path": "/v2/keys/a?value=2" }, { endStream: true }),
  );

  session.close();
  server.close();
  expect([withBody, without].map((response) => JSON.parse(response).node.value)).toStrictEqual(["1", "2"]);
});

async function statusOf(url: string, method: string, headers: Record<string, string>): Promise<unknown> {
  const [response] = await once(request(url, { method, headers }).end(), "response");
  return response.resume().statusCode;
}

test("rejects an unknown Host on loopback only", async () => {
  await using app = await startApp(undefined, { acceptsHost: (name) => name === "kv.example" });
  await using wide = createHttpServer(requestListener(app.member)).listen(0, "0.0.0.0");
  await once(wide, "listening");
  const wideUrl = `http://127.0.0.1:${(wide.address() as AddressInfo).port}`;

  expect(await statusOf(`${app.url}/version`, "GET", { host: "evil.example" })).toBe(421);
  expect(await statusOf(`${app.url}/version`, "GET", { host: "kv.example" })).toBe(200);
  expect(await statusOf(`${wideUrl}/version`, "GET", { host: "alias.example" })).toBe(200);
});

test("rejects a POST from another origin, unless it is listed", async () => {
  await using app = await startApp(undefined, { origins: ["http://app.example"] });
  const url = `${app.url}/v2/keys/jobs`;

  expect(await statusOf(url, "POST", { origin: "http://evil.example" })).toBe(403);
  for (const origin of ["http://app.example", app.url])
    expect(await statusOf(url, "POST", { origin })).toBe(201);
});
