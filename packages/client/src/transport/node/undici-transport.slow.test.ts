import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { createSecureServer as createHttp2Server } from "node:http2";
import { createServer } from "node:https";
import type { Server } from "node:https";
import { createServer as createTcpServer } from "node:net";
import type { Server as TcpServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import tls, { TLSSocket } from "node:tls";
import { Agent } from "undici";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { Client } from "../../client.ts";
import { FrozenServer } from "../../../test/support/frozen-server.ts";
import { ScriptedServer, json, setEvent } from "../../../test/support/scripted-server.ts";
import type { Step } from "../../../test/support/scripted-server.ts";
import { isInstalled } from "../../../../../testing/support/prerequisites.mjs";

const EVENT = setEvent("/a", "v", 7);

/** Node.js can parse certificates but cannot generate them. */
const hasOpenssl = isInstalled("openssl", ["version"]);

interface Identity {
  readonly cert: Buffer;
  readonly key: Buffer;
}

/** Generates a self-signed certificate and its key. */
async function selfSigned(commonName: string): Promise<Identity> {
  const directory = await mkdtemp(join(tmpdir(), "kv-client-tls-"));
  const paths = ["-keyout", join(directory, "key"), "-out", join(directory, "crt")];
  const subject = ["-subj", `/CN=${commonName}`, "-addext", "subjectAltName=IP:127.0.0.1"];
  const options = ["-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "1"];
  execFileSync("openssl", ["req", ...options, ...paths, ...subject], { stdio: "ignore" });
  const identity = {
    cert: await readFile(join(directory, "crt")),
    key: await readFile(join(directory, "key")),
  };
  await rm(directory, { recursive: true });
  return identity;
}

/** Starts listening and returns the server's URL. */
async function listen(server: TcpServer): Promise<string> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  const address = server.address();
  if (address === null || typeof address === "string")
    throw new Error("the server does not listen on a port");
  return `https://127.0.0.1:${address.port}`;
}

async function stop(server: Server): Promise<void> {
  server.closeAllConnections();
  await once(server.close(), "close");
}

describe.skipIf(!hasOpenssl)("https", () => {
  let certificate: Buffer;
  let server: Server;
  let url = "";
  let requestCount = 0;

  beforeAll(async () => {
    const identity = await selfSigned("server");
    certificate = identity.cert;
    server = createServer(identity, (_request, response) => {
      requestCount++;
      response.end(JSON.stringify(EVENT));
    });
    url = await listen(server);
  });

  afterAll(() => stop(server));

  test("shares one TLS context among its connections", async () => {
    using connect = vi.spyOn(tls, "connect");
    await using client = new Client({ endpoints: [url], tls: { ca: certificate } });

    await Promise.all([client.keys.get("/a"), client.keys.get("/b")]);

    const contexts = connect.mock.calls.map(([options]) => Reflect.get(Object(options), "secureContext"));
    expect(contexts.length).toBeGreaterThan(1);
    expect([...new Set(contexts)]).toEqual([expect.any(Object)]);
  });

  test("trusts a CA given as bytes or as a string", async () => {
    await using withBytes = new Client({ endpoints: [url], tls: { ca: new Uint8Array(certificate) } });
    await using withText = new Client({ endpoints: [url], tls: { ca: certificate.toString("ascii") } });

    expect((await withBytes.keys.get("/a")).node.value).toBe("v");
    expect((await withText.keys.get("/a")).node.value).toBe("v");
  });

  test("fails with E_TLS for an untrusted server, and sends the write to the next endpoint", async () => {
    await using other = await ScriptedServer.start(json(EVENT));
    await using alone = new Client({ endpoints: [url] });
    await using both = new Client({ endpoints: [url, other.url], endpointOrder: "given" });
    const before = requestCount;

    await expect(alone.keys.set("/a", "v")).rejects.toMatchObject({ code: "E_TLS", outcomeUnknown: false });
    await both.keys.set("/a", "v");

    expect(other.lines.filter((line) => !line.startsWith("GET"))).toEqual(["PUT /v2/keys/a"]);
    expect(requestCount).toBe(before);
  });
});

test.skipIf(!hasOpenssl)(
  "uses HTTP/1.1 even if the server offers HTTP/2, so that writes are never resent",
  async () => {
    const identity = await selfSigned("server");
    const versions: string[] = [];
    const server = createHttp2Server({ ...identity, allowHTTP1: true }, (request, response) => {
      versions.push(request.httpVersion);
      response.end(JSON.stringify(EVENT));
    });
    await using client = new Client({ endpoints: [await listen(server)], tls: { ca: identity.cert } });

    await client.keys.set("/a", "v");
    await client.close();

    server.close();
    await once(server, "close");
    expect(new Set(versions)).toEqual(new Set(["1.1"]));
  },
);

describe.skipIf(!hasOpenssl)("mTLS", () => {
  const namesSeen: (string | string[] | undefined)[] = [];
  let ca: Buffer;
  let own: Identity;
  let server: Server;
  let url = "";

  beforeAll(async () => {
    const identity = await selfSigned("server");
    ca = identity.cert;
    own = await selfSigned("ann");
    // Use TLS 1.2, because TLS 1.3 lets a client send before it learns that its certificate was rejected.
    const options = { ...identity, ca: own.cert, requestCert: true, maxVersion: "TLSv1.2" } as const;
    server = createServer(options, ({ socket }, response) => {
      if (socket instanceof TLSSocket) namesSeen.push(socket.getPeerCertificate().subject.CN);
      response.end(JSON.stringify(EVENT));
    });
    url = await listen(server);
  });

  afterAll(() => stop(server));

  test("presents a client certificate given as bytes or as a string", async () => {
    const text = { ca: ca, cert: own.cert.toString("ascii"), key: own.key.toString("ascii") };
    await using withBytes = new Client({ endpoints: [url], tls: { ca: ca, ...own } });
    await using withText = new Client({ endpoints: [url], tls: text });

    await withBytes.keys.get("/a");
    await withText.keys.get("/a");

    expect(namesSeen.splice(0)).toEqual(["ann", "ann"]);
  });

  test("fails the handshake without a client certificate, and sends no request", async () => {
    await using client = new Client({ endpoints: [url], tls: { ca: ca } });

    await expect(client.keys.get("/a")).rejects.toMatchObject({ code: "E_TLS" });

    expect(namesSeen).toEqual([]);
  });
});

test.skipIf(!hasOpenssl)(
  "fails a watch if the client certificate has expired, even without a TLS alert",
  async () => {
    const identity = await selfSigned("server");
    const own = await selfSigned("ann");
    const trusting = { ...identity, ca: own.cert, requestCert: true };
    const server = createServer(trusting, (_request, response) => {
      response.setHeader("X-Etcd-Index", 7).end(JSON.stringify(EVENT));
    });
    await using client = new Client({
      endpoints: [await listen(server)],
      tls: { ca: identity.cert, ...own },
    });
    const events = client.watch("/a", { signal: AbortSignal.timeout(15_000) });
    await events.next();

    // Make the server distrust the certificate, so that it closes silently, and move the local clock past the
    // expiry.
    server.setSecureContext({ ...trusting, ca: identity.cert });
    server.closeAllConnections();
    vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 172_800_000 });
    try {
      await expect(events.next()).rejects.toMatchObject({
        code: "E_TLS",
        message: expect.stringContaining("this client's certificate expired on"),
      });
    } finally {
      vi.useRealTimers();
      await stop(server);
    }
  },
);

test.skipIf(!hasOpenssl)(
  "does not blame an expired certificate if a proxy closes before the handshake",
  async () => {
    const proxy = createTcpServer((socket) => {
      socket.on("error", () => undefined).destroy();
    });
    const endpoint = await listen(proxy);
    await using client = new Client({ endpoints: [endpoint], tls: await selfSigned("ann") });
    vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 172_800_000 });
    try {
      await expect(client.keys.get("/a")).rejects.toMatchObject({ code: "E_UNREACHABLE" });
    } finally {
      vi.useRealTimers();
      await once(proxy.close(), "close");
    }
  },
);

test.skipIf(!hasOpenssl)(
  "reports an untrusted client certificate, and replaces it on a live client",
  async () => {
    const [identity, trusted, other] = [
      await selfSigned("server"),
      await selfSigned("ann"),
      await selfSigned("bob"),
    ];
    const server = createServer(
      { ...identity, ca: trusted.cert, requestCert: true },
      (_request, response) => {
        response.end(JSON.stringify(EVENT));
      },
    );
    await using client = new Client({
      endpoints: [await listen(server)],
      tls: { ca: identity.cert, ...other },
      rounds: 1,
    });
    try {
      await expect(client.keys.get("/a")).rejects.toThrow("may not trust the client certificate");
      const later = vi.spyOn(performance, "now").mockReturnValue(performance.now() + 3_000);
      // A proxy without a backend looks the same, so the error stays temporary.
      await expect(client.keys.get("/a").finally(() => later.mockRestore())).rejects.toMatchObject({
        code: "E_CONNECTION",
        message: expect.stringContaining("may not trust the client certificate"),
      });

      await client.setTls(trusted);
      for (const invalid of [{ cert: other.cert }, { ca: "ca.crt" }, { key: "" }, {}])
        await expect(client.setTls(invalid)).rejects.toMatchObject({ code: "E_CONFIG" });

      expect(await client.keys.get("/a")).toHaveProperty("node.key");
    } finally {
      await stop(server);
    }
  },
);

/** Runs enough event-loop iterations to finish all work that does not wait for I/O. */
async function drainEventLoop(): Promise<void> {
  for (let i = 0; i < 10; i++) await new Promise(setImmediate);
}

test("aborts a connecting request immediately, and fails over an unsent write", async () => {
  await using gone = await FrozenServer.start();
  await using other = await ScriptedServer.start(json(EVENT));
  const endpoints = [`http://127.0.0.1:${gone.port}`, other.url];
  await using client = new Client({ endpoints, endpointOrder: "given", probeAfterMs: 0 });
  const controller = new AbortController();
  let reason: unknown = null;

  await client.keys.set("/a", "v", { timeoutMs: 100 });
  await using alone = new Client({ endpoints: endpoints.slice(0, 1) });
  alone.keys.set("/a", "late", { signal: controller.signal }).catch((error: unknown) => (reason = error));
  await drainEventLoop();
  controller.abort("enough");
  await drainEventLoop();

  expect(reason).toBe("enough");
  expect(other.lines).toEqual(["PUT /v2/keys/a"]);

  // The aborted request must not be sent once the host recovers.
  alone.keys.get("/b").catch(() => null);
  gone.thaw();
  expect(await gone.received()).toMatch(/^GET \/v2\/keys\/b\?quorum=true /);
});

test("opens connections to an unresponsive https server concurrently", async () => {
  let [count, ended] = [0, 0];
  const allCame = Promise.withResolvers<number>();
  const silent = createTcpServer((socket) => {
    socket.on("error", () => undefined).on("close", () => ended++);
    socket.resume();
    if (++count === 3) allCame.resolve(ended);
  });
  await using client = new Client({ endpoints: [await listen(silent)] });

  const responses = Promise.allSettled(["/a", "/b", "/c"].map((key) => client.keys.get(key)));

  expect(await allCame.promise).toBe(0);
  await client.close();
  await responses;
  silent.close();
});

const withIndexes: Step = (response) => {
  const indexes = { "x-etcd-index": "7", "x-raft-index": "9", "x-raft-term": "2" };
  response.writeHead(200, indexes).end(JSON.stringify(EVENT));
};

test("does not treat a connection closed after HEAD as a shutdown", async () => {
  await using first = await ScriptedServer.start(withIndexes);
  await using second = await ScriptedServer.start(withIndexes);
  await using client = new Client({ endpoints: [first.url, second.url], endpointOrder: "given" });

  await client.keys.get("/a");
  await client.stats.raft();
  await client.keys.get("/a");

  expect(first.lines).toEqual(["GET /v2/keys/a?quorum=true", "HEAD /v2/keys/", "GET /v2/keys/a?quorum=true"]);
  expect(second.lines).toEqual([]);
});

test("uses a custom dispatcher and leaves it open on close", async () => {
  await using server = await ScriptedServer.start(json(EVENT));
  const dispatcher = new Agent();
  const first = new Client({ endpoints: [server.url], dispatcher });
  await first.keys.get("/a");

  await first.close();

  await using second = new Client({ endpoints: [server.url], dispatcher });
  expect((await second.keys.get("/a")).node.value).toBe("v");
  await dispatcher.close();
});
