import { createServer } from "node:http";
import type { IncomingMessage, RequestListener, Server } from "node:http";
import { connect, createServer as createTcpServer } from "node:net";
import type { Socket } from "node:net";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { nodeEngine } from "@kv/server";
import type { Listener } from "@kv/server";
import { recordingLogger } from "../../test/support/recording-logger.ts";
import { proxyHandler } from "./proxy-handler.ts";
import { Upstream } from "./upstream.ts";

/** The fake members behind the proxy under test. */
let members: { readonly url: string; readonly server: Server }[];
let available: string[];
let failed: string[];
let last: string[];
let log: string[];
let upstream: Upstream;
let proxy: Listener;

beforeEach(async () => {
  members = [];
  available = [];
  failed = [];
  last = [];
  log = [];
  proxy = await startProxy({ isReadonly: false, readMs: 0, writeMs: 5_000 });
});

afterEach(async () => {
  await proxy.close();
  await upstream.close();
  for (const { server } of members) {
    server.closeAllConnections();
    server.close();
  }
});

async function startProxy(options: {
  readonly isReadonly: boolean;
  readonly readMs: number;
  readonly writeMs: number;
  readonly dialMs?: number;
}): Promise<Listener> {
  const { dialMs = 1_000, writeMs, readMs } = options;
  upstream = new Upstream({ dialMs, writeMs, readMs }, null);
  const handler = proxyHandler({
    endpoints: {
      get available() {
        return available.filter((url) => !failed.includes(url));
      },
      markFailed: (url) => void failed.push(url),
      putLast: (url) => void last.push(url),
    },
    upstream,
    isReadonly: options.isReadonly,
    logger: recordingLogger(log),
  });
  return nodeEngine(handler, {
    host: "127.0.0.1",
    port: 0,
    tls: null,
    acceptsHost: (name) => name === "etcd.example",
    logger: recordingLogger(log),
  });
}

async function restartProxy(options: Parameters<typeof startProxy>[0]): Promise<void> {
  await proxy.close();
  await upstream.close();
  proxy = await startProxy(options);
}

type Serve = (...exchange: Parameters<RequestListener>) => void | Promise<void>;

async function member(serve: Serve): Promise<string> {
  const server = createServer((request, response) => void Promise.resolve(serve(request, response)));
  await new Promise<void>((resolve) => void server.listen(0, "127.0.0.1", resolve));
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("no port was given");
  const url = `http://127.0.0.1:${address.port}`;
  members.push({ url, server });
  available.push(url);
  return url;
}

async function deadMember(): Promise<string> {
  const url = await member(() => undefined);
  const { server } = members.pop() ?? {};
  await new Promise((resolve) => server?.close(resolve));
  return url;
}

/** Sends a raw request on a new connection and returns the raw response. */
async function exchange(head: string, body = ""): Promise<string> {
  const socket = connect(Number(new URL(proxy.url).port), "127.0.0.1");
  socket.write(`${head}\r\nConnection: close\r\n\r\n${body}`);
  let text = "";
  for await (const chunk of socket) text += String(chunk);
  return text;
}

async function bodyOf(request: IncomingMessage): Promise<string> {
  let text = "";
  for await (const chunk of request.setEncoding("utf8")) text += String(chunk);
  return text;
}

describe("forwarding", () => {
  test("forwards a request unchanged except for hop-by-hop headers, X-Forwarded-For and Via", async () => {
    let seen: { line: string; headers: readonly string[]; body: string } | null = null;
    await member(async (request, response) => {
      seen = {
        line: `${request.method} ${request.url}`,
        headers: request.rawHeaders,
        body: await bodyOf(request),
      };
      response.end("ok");
    });

    await exchange(
      [
        "PUT /v2/keys/a%20b%2fc?prevExist=false HTTP/1.1",
        "Host: etcd.example:2379",
        "X-Own: 1",
        "x-own: 2",
        "Keep-Alive: 5",
        "TE: trailers",
        "Proxy-Authorization: secret",
        "X-Forwarded-For: 10.0.0.1",
        "Authorization: Basic eA==",
        "Content-Length: 7",
      ].join("\r\n"),
      "value=x",
    );

    expect(seen).toMatchObject({ line: "PUT /v2/keys/a%20b%2fc?prevExist=false", body: "value=x" });
    const { headers } = seen as unknown as { headers: readonly string[] };
    const pairs = headers.flatMap((name, i) => (i % 2 === 0 ? [`${name}: ${headers[i + 1]}`] : []));
    expect(pairs).toStrictEqual([
      // A member on loopback would reject the proxy's name.
      expect.stringMatching(/^host: 127\.0\.0\.1:\d+$/),
      "connection: keep-alive",
      "X-Own: 1",
      "x-own: 2",
      "Authorization: Basic eA==",
      "X-Forwarded-For: 10.0.0.1, 127.0.0.1",
      expect.stringMatching(/^Via: 1\.1 kvd-/),
      "content-length: 7",
    ]);
  });

  test.each([
    ["POST", undefined],
    ["PUT", "http://app.example"],
  ])("strips Origin only from form posts: %s forwards %j", async (method, origin) => {
    await member(async (request, response) => void response.end(`origin: ${request.headers.origin}`));

    const head = `${method} /v2/keys/q HTTP/1.1\r\nHost: localhost\r\nOrigin: http://app.example\r\nContent-Length: 7`;

    expect(await exchange(head, "value=x")).toContain(`origin: ${origin}`);
  });

  test("forwards a chunked body", async () => {
    await member(async (request, response) => void response.end(await bodyOf(request)));

    const reply = await exchange(
      "POST /v2/keys/q HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked",
      "3\r\nval\r\n4\r\nue=x\r\n0\r\n\r\n",
    );

    expect(reply).toMatch(/value=x$/);
  });

  test("preserves the response's status, header case and length", async () => {
    await member((_request, response) => {
      response.setHeader("Date", "Mon, 01 Jan 2001 00:00:00 GMT");
      response.writeHead(412, {
        "X-Etcd-Index": "9",
        "Content-Type": "application/json",
        "Content-Length": 2,
      });
      response.end("{}");
    });

    const reply = await exchange("GET /v2/keys/a HTTP/1.1\r\nHost: localhost");

    expect(reply).toMatch(/^HTTP\/1\.1 412 /);
    expect(reply).toContain("\r\nX-Etcd-Index: 9\r\nContent-Type: application/json\r\n");
    expect(reply).toMatch(/\r\nContent-Length: 2\r\n/);
    expect(reply.match(/\r\nDate: /g)).toHaveLength(1);
    expect(reply).toMatch(/\r\n\r\n\{\}$/);
  });

  test("returns a member's error response without failing over", async () => {
    await member((_request, response) => void response.writeHead(500).end("broken"));
    await member(() => {
      throw new Error("unexpected request");
    });

    expect(await exchange("GET /health HTTP/1.1\r\nHost: localhost")).toMatch(
      /^HTTP\/1\.1 500 [^]*\r\nbroken\r\n0\r\n\r\n$/,
    );
    expect(failed).toStrictEqual([]);
  });

  test("preserves the Content-Length of a HEAD response", async () => {
    await member((_request, response) => void response.writeHead(200, { "Content-Length": 77 }).end());

    const reply = await exchange("HEAD /v2/keys/a HTTP/1.1\r\nHost: localhost");

    expect(reply).toContain("Content-Length: 77\r\n");
    expect(reply).toMatch(/\r\n\r\n$/);
  });

  test("sends no body with a 204", async () => {
    await member((_request, response) => void response.writeHead(204).end());

    expect(await exchange("DELETE /v2/members/1 HTTP/1.1\r\nHost: localhost")).toMatch(
      /^HTTP\/1\.1 204 (?![^]*Content-Length)[^]*\r\n\r\n$/,
    );
  });
});

describe("watches", () => {
  test("streams headers and chunks as they arrive", async () => {
    const next = [Promise.withResolvers<string>(), Promise.withResolvers<string>()];
    await member(async (_request, response) => {
      response.writeHead(200, { "X-Etcd-Index": "5" }).flushHeaders();
      for (const chunk of next) response.write(await chunk.promise);
      response.end();
    });

    const response = await fetch(`${proxy.url}/v2/keys/a?wait=true&stream=true`);
    const reader = response.body?.getReader();
    expect(response.headers.get("x-etcd-index")).toBe("5");
    for (const [i, chunk] of next.entries()) {
      chunk.resolve(`event ${i}`);
      expect(Buffer.from((await reader?.read())?.value ?? []).toString()).toBe(`event ${i}`);
    }
    expect((await reader?.read())?.done).toBe(true);
  });

  test.each(["before the head", "after the head"])(
    "cancels the member's request if the client disconnects %s",
    async (when) => {
      const arrived = Promise.withResolvers<void>();
      const left = Promise.withResolvers<void>();
      await member((_request, response) => {
        response.on("close", () => left.resolve());
        if (when === "after the head") response.flushHeaders();
        arrived.resolve();
      });
      const client = new AbortController();

      const reply = fetch(`${proxy.url}/v2/keys/a?wait=true`, { signal: client.signal });
      const settled = reply.catch(() => null);
      await arrived.promise;
      if (when === "after the head") await reply;
      client.abort();

      await settled;
      await left.promise;
      expect(failed).toStrictEqual([]);
    },
  );

  test("applies backpressure for a slow reader", async () => {
    let writtenBytes = 0;
    const size = 64 * 1_048_576;
    await member((_request, response) => {
      const chunk = Buffer.alloc(65_536);
      const fill = (): void => {
        while (writtenBytes < size) {
          writtenBytes += chunk.length;
          if (!response.write(chunk)) return void response.once("drain", fill);
        }
        response.end();
      };
      fill();
    });
    const socket = connect(Number(new URL(proxy.url).port), "127.0.0.1");
    socket.write("GET /v2/keys/ HTTP/1.1\r\nHost: localhost\r\n\r\n");
    await new Promise((resolve) => socket.once("readable", resolve));

    // Without a reader, the member stalls long before the end. Two equal samples show that it has.
    let before = -1;
    while (before !== writtenBytes) {
      before = writtenBytes;
      for (let i = 0; i < 2_000; i++) await new Promise((resolve) => setImmediate(resolve));
    }
    expect(writtenBytes).toBeLessThan(size / 2);
    socket.destroy();
  });
});

describe("failover", () => {
  test.each(["GET", "PUT"])("fails over a %s if the connection is refused", async (method) => {
    const dead = await deadMember();
    await member(
      async (request, response) => void response.end(`${request.method} ${await bodyOf(request)}`),
    );
    const body = method === "PUT" ? "value=1" : "";

    const head = `${method} /v2/keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}`;
    expect(await exchange(head, body)).toMatch(new RegExp(`${method} ${body}$`));
    expect(failed).toStrictEqual([dead]);
  });

  test("fails over a GET if the connection is reset", async () => {
    await member((request) => void request.socket.destroy());
    await member((_request, response) => void response.end("second"));

    expect(await exchange("GET /v2/keys/a HTTP/1.1\r\nHost: localhost")).toMatch(/second$/);
  });

  test.each(["PUT", "POST", "DELETE"])("does not resend a %s if the connection is reset", async (method) => {
    let count = 0;
    const drop: RequestListener = (request) => {
      if (request.method === method) count++;
      request.socket.destroy();
    };
    const first = await member(drop);
    await member(drop);

    const reply = await exchange(
      `${method} /v2/keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 7`,
      "value=1",
    );

    expect(reply).toMatch(/^HTTP\/1\.1 502 /);
    expect(reply).toContain('{"message":"proxy: unable to get response from 1 endpoint(s)"}');
    expect(count).toBe(1);
    expect(failed).toStrictEqual([first]);
  });

  test.each(["GET", "PUT"])(
    "does not loop a %s if a member advertises the proxy's address",
    async (method) => {
      available.push(proxy.url);
      await member((request, response) => void response.end(`${request.method} arrived`));

      const head = `${method} /v2/keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 7`;
      expect(await exchange(head, "value=1")).toMatch(new RegExp(`${method} arrived$`));
      expect(failed).toStrictEqual([proxy.url]);
      expect(log.join("\n")).toContain(`code=proxy-loop endpoint=${proxy.url}`);

      available.pop();
      failed.pop();
      expect(await exchange("GET /v2/keys/a HTTP/1.1\r\nHost: localhost")).toMatch(/^HTTP\/1\.1 502 /);
    },
  );

  test("returns 502 if all members fail, and 503 afterwards", async () => {
    await deadMember();
    await deadMember();

    expect(await exchange("GET /v2/keys/a HTTP/1.1\r\nHost: localhost")).toContain(
      '{"message":"proxy: unable to get response from 2 endpoint(s)"}',
    );
    const reply = await exchange("GET /v2/keys/a HTTP/1.1\r\nHost: localhost");
    expect(reply).toMatch(/^HTTP\/1\.1 503 /);
    expect(reply).toContain('{"message":"proxy: zero endpoints currently available"}');
  });

  test("sends an EventSource a closed event instead of 502 and 503", async () => {
    await deadMember();
    const head = "GET /kv/watch?key=/a HTTP/1.1\r\nHost: localhost";

    for (let i = 0; i < 2; i++)
      expect(await exchange(`${head}\r\nAccept: text/event-stream`)).toMatch(
        /^HTTP\/1\.1 200 .*event: closed/s,
      );
    expect(await exchange(head)).toMatch(/^HTTP\/1\.1 503 /);
  });

  test("deprioritizes a member that had not responded when the client disconnected", async () => {
    const received = Promise.withResolvers<void>();
    const silent = await member(() => received.resolve());
    const socket = connect(Number(new URL(proxy.url).port), "127.0.0.1");
    socket.write("GET /v2/keys/a HTTP/1.1\r\nHost: localhost\r\n\r\n");
    await received.promise;

    socket.destroy();

    await vi.waitFor(() => expect(last).toStrictEqual([silent]));
    expect(failed).toStrictEqual([]); // it may be the only member, and the client's timeout short
  });

  test("dials an unresponsive https member concurrently for each request", async () => {
    await restartProxy({ isReadonly: false, readMs: 0, writeMs: 0, dialMs: 0 });
    const dials: Socket[] = [];
    const allDialed = Promise.withResolvers<void>();
    const silent = createTcpServer((socket) => {
      dials.push(socket.on("error", () => undefined));
      if (dials.length === 3) allDialed.resolve();
    });
    await new Promise<void>((resolve) => void silent.listen(0, "127.0.0.1", resolve));
    const address = silent.address();
    if (address === null || typeof address === "string") throw new Error("no port was given");
    available.push(`https://127.0.0.1:${address.port}`);

    const replies = Array.from({ length: 3 }, () => exchange("GET /v2/keys/a HTTP/1.1\r\nHost: localhost"));
    await allDialed.promise; // the dial timeout is disabled

    for (const socket of dials) socket.destroy();
    for (const reply of await Promise.all(replies)) expect(reply).toMatch(/^HTTP\/1\.1 502 /);
    silent.close();
  });

  test("marks a member failed after the read timeout", async () => {
    await restartProxy({ isReadonly: false, readMs: 50, writeMs: 0 });
    const silent = await member(() => undefined);

    expect(await exchange("GET /v2/keys/a HTTP/1.1\r\nHost: localhost")).toMatch(/^HTTP\/1\.1 502 /);
    expect(failed).toStrictEqual([silent]);
  });

  test("marks a member failed after the write timeout", async () => {
    await restartProxy({ isReadonly: false, readMs: 0, writeMs: 100 });
    // The member never reads the body, and 32 MiB exceeds the socket buffers.
    const stalled = await member((request) => void request.pause());
    const body = "x".repeat(32 * 1_048_576);

    const reply = await exchange(
      `PUT /v2/keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}`,
      body,
    );

    expect(reply).toMatch(/^HTTP\/1\.1 502 /);
    expect(failed).toStrictEqual([stalled]);
    expect(log.join()).toContain("request could not be written within 100 ms");
  });

  test("keeps waiting for a member that delays an upload but responds to probes", async () => {
    await restartProxy({ isReadonly: false, readMs: 0, writeMs: 10 });
    let probeCount = 0;
    await member(async (request, response) => {
      if (request.url === "/version") probeCount++;
      else await vi.waitUntil(() => probeCount >= 2, 10_000);
      request.resume().on("end", () => response.end());
    });
    const body = "x".repeat(32 * 1_048_576);

    const reply = await exchange(
      `PUT /v2/keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}`,
      body,
    );

    expect([reply.slice(9, 12), failed]).toStrictEqual(["200", []]);
  });

  test("keeps a member that redirects a long URL or closes one connection", async () => {
    await member((request, response) => {
      if (request.method === "PUT") request.socket.destroy();
      else if (request.url === "/version") response.end();
      else response.writeHead(301, { Location: `/${"a".repeat(20_000)}` }).end();
    });

    expect(await exchange("GET /v2/keys//a HTTP/1.1\r\nHost: localhost")).toMatch(/^HTTP\/1\.1 301 /);
    expect(await exchange("PUT /v2/keys/a HTTP/1.1\r\nHost: localhost")).toMatch(/^HTTP\/1\.1 502 /);
    expect(failed).toStrictEqual([]);
  });
});

describe("local responses", () => {
  test("lists the available endpoints", async () => {
    const a = await deadMember();
    const b = await deadMember();
    failed.push(a);

    expect(await exchange("GET /v2/config/local/proxy HTTP/1.1\r\nHost: localhost")).toMatch(
      new RegExp(`\r\nContent-Type: text/plain[^]*\r\n\r\n\\{"endpoints":\\["${b}"\\]\\}\n$`),
    );
    expect(await exchange("PUT /v2/config/local/proxy HTTP/1.1\r\nHost: localhost")).toMatch(
      /^HTTP\/1\.1 405 [^]*\r\nAllow: GET\r\n/,
    );
  });

  test("does not forward /metrics", async () => {
    await member((_request, response) => void response.end("etcd_server_…"));

    expect(await exchange("GET /metrics HTTP/1.1\r\nHost: localhost")).toMatch(/^HTTP\/1\.1 404 /);
  });

  test.each(["HEAD", "PUT", "POST", "DELETE", "OPTIONS"])(
    "returns an empty 501 for %s in read-only mode",
    async (method) => {
      await restartProxy({ isReadonly: true, readMs: 0, writeMs: 0 });
      await member((_request, response) => void response.end("x"));

      expect(await exchange(`${method} /v2/keys/a HTTP/1.1\r\nHost: localhost`)).toMatch(
        /^HTTP\/1\.1 501 [^]*\r\nContent-Length: 0\r\n[^]*\r\n\r\n$/,
      );
      expect(await exchange("GET /v2/keys/a HTTP/1.1\r\nHost: localhost")).toMatch(/x$/);
    },
  );
});

test.each([
  ['{"reads":[{"key":"/a"}]}', 200],
  ['{"checks":[],"writes":[]}', 200],
  ['{"writes":[{}]}', 501],
  ['{"writes":[],"writ\\u0065s":[{}]}', 501],
  ['{"other":[]}', 501],
  ["{", 501],
])(
  "a read-only proxy whose first member fails responds to the transaction %s with %d",
  async (body, status) => {
    await restartProxy({ isReadonly: true, readMs: 0, writeMs: 0 });
    await member((request) => void request.socket.destroy());
    await member((_request, response) => void response.end());

    expect((await fetch(`${proxy.url}/kv/txn`, { method: "POST", body })).status).toBe(status);
  },
);

async function probe(path: string) {
  const response = await fetch(proxy.url + path);
  return [response.status, await response.text()];
}

describe("probes", () => {
  test("the proxy is live but not ready without members", async () => {
    expect(await probe("/livez")).toStrictEqual([200, "ok\n"]);
    expect(await probe("/readyz")).toStrictEqual([
      503,
      expect.stringContaining("[-]serializable_read failed"),
    ]);
  });

  test("readiness follows /health of a member that has no /readyz", async () => {
    let healthStatus = 200;
    await member((request, response) => {
      const status = { "/health": healthStatus, "/version": 200 }[request.url ?? ""] ?? 404;
      response.writeHead(status).end("{}");
    });
    expect(await probe("/readyz")).toStrictEqual([200, "ok\n"]);

    healthStatus = 503;

    expect(await probe("/readyz")).toStrictEqual([
      503,
      expect.stringContaining("[-]linearizable_read failed"),
    ]);
    expect(await probe("/readyz?exclude=linearizable_read")).toStrictEqual([200, "ok\n"]);
  });
});
