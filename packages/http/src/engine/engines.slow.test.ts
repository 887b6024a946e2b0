import { readFile } from "node:fs/promises";
import { get, type RequestOptions } from "node:https";
import { Socket } from "node:net";
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import type { TlsOptions } from "node:tls";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { HttpBodyError, type HttpHandler, type HttpRequest, type HttpResponse } from "@kv/rafthttp/http";
import { RawConnection } from "../../test/support/raw-connection.ts";
import { silentLogger } from "../../test/support/silent-logger.ts";
import { TEST_CERTIFICATE, TEST_KEY } from "../../test/support/test-certificate.ts";
import type { Engine, Listener } from "./engine.ts";
import { CLOSE_GRACE_MS } from "./limits.ts";
import { listenKv } from "./kv/kv.ts";
import { listenNode } from "./node/node.ts";

const GET = "GET /a HTTP/1.1\r\nHost: localhost\r\n\r\n";

const TLS: TlsOptions = { key: TEST_KEY, cert: TEST_CERTIFICATE };

const ENGINES: readonly {
  readonly title: string;
  readonly engine: "kv" | "node";
  readonly listen: Engine<Required<Listener>>;
  readonly tls: TlsOptions | null;
}[] = [
  { title: "kv", engine: "kv", listen: listenKv, tls: null },
  { title: "kv over TLS", engine: "kv", listen: listenKv, tls: TLS },
  { title: "node", engine: "node", listen: listenNode, tls: null },
];

function text(body: string, status = 200): HttpResponse {
  return { status, headers: [["Content-Type", "text/plain"]], body };
}

/**
 * Seconds until the next keepalive probe on the only connection of a local port. /proc/net/tcp shows the
 * timer as `02:` followed by hundredths of a second.
 */
async function secondsToProbe(port: number): Promise<number> {
  const address = `0100007F:${port.toString(16).toUpperCase().padStart(4, "0")}`;
  const table = (await readFile("/proc/net/tcp", "utf8")).split("\n").map((line) => line.trim().split(/\s+/));
  const timers = table
    .filter(([, local, , state]) => local === address && state === "01")
    .map((row) => row[5]);
  return Number.parseInt(/^02:(.*)$/.exec(timers.join())?.[1] ?? "0", 16) / 100;
}

/** Connects repeatedly until the connection is refused. */
async function untilRefused(url: string): Promise<void> {
  for (;;) {
    try {
      await using _ = await RawConnection.open(url);
    } catch (error) {
      expect(String(error)).toContain("ECONNREFUSED");
      return;
    }
  }
}

/** A streaming body that ends only on `return()` and records that call. */
class Source implements AsyncIterableIterator<string> {
  isReturned = false;
  #resolve: ((result: IteratorResult<string>) => void) | null = null;
  readonly #waiting: string[];

  constructor(waiting: string[] = []) {
    this.#waiting = waiting;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<IteratorResult<string>> {
    const value = this.#waiting.shift();
    if (value !== undefined) return Promise.resolve({ done: false, value });
    return new Promise((resolve) => {
      this.#resolve = resolve;
    });
  }

  return(): Promise<IteratorResult<string>> {
    this.isReturned = true;
    const end: IteratorResult<string> = { done: true, value: undefined };
    this.#resolve?.(end);
    return Promise.resolve(end);
  }
}

describe.each(ENGINES)("engine $title", ({ engine, listen, tls }) => {
  let listener: Required<Listener>;
  let handler: HttpHandler;
  let errors: string[];
  let warnings: string[];

  beforeEach(async () => {
    errors = [];
    warnings = [];
    const logger = {
      ...silentLogger,
      error: (message: string) => errors.push(message),
      warn: (message: string) => warnings.push(message),
    };
    listener = await listen((request) => handler(request), {
      host: "127.0.0.1",
      port: 0,
      tls,
      logger,
    });
  });

  afterEach(async () => {
    await listener.close();
  });

  async function exchange(bytes: string): Promise<string> {
    await using connection = await RawConnection.open(listener.url);
    connection.send(bytes.replace("\r\n\r\n", "\r\nConnection: close\r\n\r\n"));
    const reply = await connection.untilClosed();
    return reply;
  }

  describe("requests", () => {
    test.each([
      ["/a/b?x=1&y", { path: "/a/b", rawPath: "/a/b", query: "x=1&y" }],
      ["/a%2Fb%20c?q=%20", { path: "/a/b c", rawPath: "/a%2Fb%20c", query: "q=%20" }],
      ["/a+b%2Bc", { path: "/a+b+c", rawPath: "/a+b%2Bc", query: "" }],
      ["/%ff%E2%98%83", { path: "/\udcff☃", rawPath: "/%ff%E2%98%83", query: "" }],
      ["http://host:1/a?b?c", { path: "/a", rawPath: "/a", query: "b?c" }],
      ["/a?", { path: "/a", rawPath: "/a", query: "" }],
    ])("parses target %s", async (url, expected) => {
      const seen: Pick<HttpRequest, "path" | "rawPath" | "query">[] = [];
      handler = ({ path, rawPath, query }) => {
        seen.push({ path, rawPath, query });
        return text("");
      };

      await exchange(`GET ${url} HTTP/1.1\r\nHost: localhost\r\n\r\n`);

      expect(seen).toEqual([expected]);
    });

    test("preserves the order, case and duplicates of headers", async () => {
      let seen: HttpRequest["headers"] = [];
      handler = (request) => {
        seen = request.headers;
        return text("");
      };

      await exchange("GET / HTTP/1.1\r\nHost: localhost\r\nX-b: 1\r\nx-A: 2\r\nX-b: 3\r\n\r\n");

      expect(seen).toStrictEqual([
        ["Host", "localhost"],
        ["X-b", "1"],
        ["x-A", "2"],
        ["X-b", "3"],
        ["Connection", "close"],
      ]);
    });

    test("looks up headers by lower-case name and uses the first Content-Type", async () => {
      handler = (request) =>
        text(`${request.header("content-type")} ${request.header("x-none")} ${request.remote.address}`);

      const reply = await exchange(
        "GET / HTTP/1.1\r\nHost: localhost\r\nCONTENT-TYPE: a\r\nContent-Type: b\r\n\r\n",
      );

      expect(reply).toMatch(/\r\n\r\na undefined 127\.0\.0\.1$/);
    });

    test.each([
      ["none", "POST / HTTP/1.1\r\nHost: localhost\r\n\r\n", ""],
      ["with a length", "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\nabc", "abc"],
      [
        "in chunks",
        "POST / HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\n\r\n",
        "abc",
      ],
    ])("reads a body (%s) as bytes, as text and as a stream", async (_name, bytes, body) => {
      handler = async (request) => text(`<${Buffer.from(await request.body(3)).toString()}>`);
      expect(await exchange(bytes)).toContain(`<${body}>`);

      handler = async (request) => text(`<${await request.latin1(3)}>`);
      expect(await exchange(bytes)).toContain(`<${body}>`);

      handler = async (request) => {
        let all = "";
        for await (const chunk of request.chunks) all += Buffer.from(chunk).toString();
        return text(`<${all}>`);
      };
      expect(await exchange(bytes)).toContain(`<${body}>`);
    });

    test.each([
      ["with a length", "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4\r\n\r\nabcd"],
      [
        "in chunks",
        "POST / HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n2\r\ncd\r\n0\r\n\r\n",
      ],
    ])("rejects an oversized body %s and keeps the connection open", async (_name, bytes) => {
      let isText = false;
      handler = async (request) => {
        isText = !isText;
        try {
          await (isText ? request.latin1(3) : request.body(3));
          return text("read");
        } catch (error) {
          return text(error instanceof HttpBodyError ? error.code : String(error));
        }
      };
      await using connection = await RawConnection.open(listener.url);

      connection.send(bytes);
      connection.send(bytes);
      connection.send("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n");

      expect(await connection.until("read")).toMatch(/too_large.*too_large.*read/s);
    });

    test("decodes a large body that arrives in parts as latin1", async () => {
      const { promise: requested, resolve } = Promise.withResolvers<void>();
      const { promise: read, resolve: resolveText } = Promise.withResolvers<string>();
      handler = async (request) => {
        const reading = request.latin1(200_000);
        resolve();
        resolveText(await reading);
        return text("read");
      };
      const body = Buffer.alloc(200_000, Buffer.from([0, 0x7f, 0x80, 0xff, 0x61]));
      await using connection = await RawConnection.open(listener.url);

      connection.send("POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 200000\r\n\r\n");
      connection.send(body.subarray(0, 70_001).toString("latin1"));
      await requested;
      connection.send(body.subarray(70_001).toString("latin1"));

      expect((await read) === body.toString("latin1")).toBe(true);
      await connection.until("read");
    });

    test("delivers a large body that is read late, as after a password check", async () => {
      handler = async (request) => {
        await setTimeout(50); // more than the body queue limit arrives in the meantime
        const { length } = await request.latin1(1_000_000);
        return text(`${length} characters`);
      };
      await using connection = await RawConnection.open(listener.url);

      connection.send(
        `POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\n${"x".repeat(1_000_000)}`,
      );

      await connection.until("1000000 characters");
    });

    test("a disconnect in the middle of the body aborts the read and the signal", async () => {
      const requested = Promise.withResolvers<void>();
      const { promise: left, resolve } = Promise.withResolvers<unknown[]>();
      handler = async (request) => {
        const { signal } = request;
        requested.resolve();
        try {
          await request.body(100);
        } catch (error) {
          resolve([error instanceof HttpBodyError && error.code, signal.aborted]);
          throw error;
        }
        return text("");
      };
      const connection = await RawConnection.open(listener.url);
      connection.send("POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\nabc");
      await requested.promise;
      await connection[Symbol.asyncDispose]();

      const [code] = await left;
      expect(code).toBe("aborted");
      expect(errors).toEqual([]);
    });

    test("sends 100 Continue only when the handler reads the body", async () => {
      const head = "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\nExpect: 100-continue\r\n\r\n";
      handler = async (request) => text(Buffer.from(await request.body(3)).toString());
      await using reading = await RawConnection.open(listener.url);
      reading.send(head);
      expect(await reading.until("\r\n\r\n")).toBe("HTTP/1.1 100 Continue\r\n\r\n");
      reading.send("abc");
      expect(await reading.until("abc")).toContain("HTTP/1.1 200 OK");

      handler = () => text("no", 400);
      await using refusing = await RawConnection.open(listener.url);
      refusing.send(head);
      expect(await refusing.untilClosed()).toMatch(/^HTTP\/1\.1 400 .*Connection: close.*no$/s);
    });

    test("a client that does not wait for 100 Continue keeps its connection", async () => {
      handler = async (request) => text(Buffer.from(await request.body(3)).toString());
      await using connection = await RawConnection.open(listener.url);
      const head = "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\nExpect: 100-continue\r\n\r\n";

      connection.send(`${head}abc`);
      await connection.until("abc");
      connection.send(`${head}def`);

      expect(await connection.until("def")).toMatch(/abc.*def$/s);
    });
  });

  describe("responds without calling the handler", () => {
    test.each([
      ["OPTIONS *", "OPTIONS * HTTP/1.1\r\nHost: localhost\r\n\r\n", 200],
      ["an unknown expectation", "GET / HTTP/1.1\r\nHost: localhost\r\nExpect: miracles\r\n\r\n", 417],
    ])("%s", async (_name, bytes, status) => {
      handler = () => text("reached");

      const reply = await exchange(bytes);

      expect(reply).toMatch(new RegExp(`^HTTP/1\\.1 ${status} `));
      expect(reply).not.toContain("reached");
    });
  });

  describe("responses", () => {
    test("have a Date, ordered headers and no header that etcd does not send", async () => {
      handler = () => ({
        status: 201,
        headers: [
          ["X-Etcd-Index", "7"],
          ["A", "b"],
        ],
        body: "ok",
      });
      await using connection = await RawConnection.open(listener.url);

      connection.send(GET);

      expect((await connection.until("ok")).replace(/Date: [^\r]+ GMT/, "Date: D")).toBe(
        "HTTP/1.1 201 Created\r\nX-Etcd-Index: 7\r\nA: b\r\nDate: D\r\nContent-Length: 2\r\n\r\nok",
      );
    });

    test.each([
      ["2048 bytes", "x".repeat(2_048), "Content-Length: 2048", "x".repeat(2_048)],
      [
        "2049 bytes",
        "x".repeat(2_049),
        "Transfer-Encoding: chunked",
        `801\r\n${"x".repeat(2_049)}\r\n0\r\n\r\n`,
      ],
      ["2049 bytes in 683 characters", "☃".repeat(683), "Transfer-Encoding: chunked", undefined],
      [
        "2048 bytes that are not text",
        Buffer.alloc(2_048, 0xff),
        "Content-Length: 2048",
        "\xff".repeat(2_048),
      ],
      ["2049 bytes that are not text", Buffer.alloc(2_049, 0xff), "Transfer-Encoding: chunked", undefined],
      ["nothing", null, "Content-Length: 0", ""],
      ["text beyond latin1", "é☃😀", "Content-Length: 9", Buffer.from("é☃😀").toString("latin1")],
    ])("%s are framed with %s", async (_name, body, header, payload) => {
      handler = () => ({ status: 200, headers: [], body });

      const [head = "", ...rest] = (await exchange(GET)).split("\r\n\r\n");

      expect(head).toContain(`\r\n${header}`);
      if (payload !== undefined) expect(rest.join("\r\n\r\n")).toBe(payload);
    });

    test("204 has neither body nor length", async () => {
      handler = () => ({ status: 204, headers: [], body: null });

      const reply = await exchange(GET);

      expect(reply).toMatch(/\r\n\r\n$/);
      expect(reply).not.toMatch(/Content-Length|Transfer-Encoding/);
    });

    test.each([
      ["short", "x".repeat(10), "Content-Length: 10"],
      ["long", "x".repeat(100_000), ""],
      ["stream", new Source(["x"]), ""],
    ])("HEAD sends only the headers of a %s response", async (_name, body, header) => {
      handler = () => ({ status: 200, headers: [], body });

      const reply = await exchange("HEAD /a HTTP/1.1\r\nHost: localhost\r\n\r\n");

      expect(reply).toContain(header);
      expect(reply).toMatch(/^HTTP\/1\.1 200 OK\r\n.*\r\n\r\n$/s);
      if (body instanceof Source) expect(body.isReturned).toBe(true);
    });

    test("a large text reaches a slow reader intact, including characters on chunk boundaries", async () => {
      const body = `x${"😀".repeat(200_000)}`;
      handler = () => text(body);
      await using connection = await RawConnection.open(listener.url);

      connection.pause();
      connection.send("GET /a HTTP/1.0\r\n\r\n");
      await new Promise((resolve) => setImmediate(resolve));
      connection.resume();
      const reply = await connection.untilClosed();

      expect(Buffer.from(reply.slice(reply.indexOf("\r\n\r\n") + 4), "latin1").toString() === body).toBe(
        true,
      );
    });

    test.each([8_191, 8_192, 100_003, 1_000_003])("%i bytes arrive intact and in order", async (size) => {
      const body = Buffer.alloc(size, "0123456789");
      handler = () => ({ status: 200, headers: [], body });

      const unframed = await exchange("GET /a HTTP/1.0\r\n\r\n");
      await using connection = await RawConnection.open(listener.url);
      connection.send(GET + GET.replace("\r\n\r\n", "\r\nConnection: close\r\n\r\n"));
      const chunked = await connection.untilClosed();

      expect(unframed.slice(unframed.indexOf("\r\n\r\n") + 4) === body.toString()).toBe(true);
      const [first, second, ...more] = chunked.split(/HTTP\/1\.1 200 OK\r\n.*?\r\n\r\n/s).slice(1);
      expect(first === second).toBe(true);
      expect(more).toEqual([]);
      const payload = (first ?? "").replaceAll(/[\da-f]+\r\n([\d]+)\r\n/g, "$1");
      expect(payload === `${body.toString()}0\r\n\r\n`).toBe(true);
    });

    test("sends the parts of a body in order, and an empty part does not end it", async () => {
      const parts = ["ab", "", "é", "x".repeat(300_000)].map((part) => Buffer.from(part));
      handler = () => ({ status: 200, headers: [], body: parts });

      const unframed = await exchange("GET /a HTTP/1.0\r\n\r\n");
      const chunked = await exchange(GET);
      const head = await exchange("HEAD /a HTTP/1.1\r\nHost: localhost\r\n\r\n");

      expect(unframed.split("\r\n\r\n")[1]).toBe(Buffer.concat(parts).toString("latin1"));
      const [chunkedHead, payload] = chunked.split(/\r\n\r\n(.*)/s);
      expect(chunkedHead).toContain("Transfer-Encoding: chunked");
      // An engine may merge small parts into one chunk.
      const joined = payload?.replaceAll(/(?:^|\r\n)[\da-f]+\r\n/g, "");
      expect(joined).toBe(`${Buffer.concat(parts).toString("latin1")}\r\n`);
      expect(head).toMatch(/^HTTP\/1\.1 200 OK\r\n[^]*\r\n\r\n$/);
      expect(head).not.toContain("ab");
    });

    test("splits a large part like a large body", async () => {
      const bytes = Buffer.alloc(1_000_000, "x");
      handler = () => ({ status: 200, headers: [], body: ["{", bytes, "}"] });

      const [, payload = ""] = (await exchange(GET)).split(/\r\n\r\n(.*)/s);

      expect(payload.replaceAll(/(?:^|\r\n)[\da-f]+\r\n/g, "").trimEnd() === `{${bytes.toString()}}`).toBe(
        true,
      );
      const sizes = payload.match(/(?<=^|\r\n)[\da-f]+(?=\r\n)/g)?.map((size) => Number.parseInt(size, 16));
      // node:http merges the writes of one event-loop iteration into one chunk.
      if (engine !== "node") expect(sizes).toEqual([1, 262_144, 262_144, 262_144, 213_568, 1, 0]);
    });

    test.each([
      [10, "Content-Length: 17"],
      [100_000, "Transfer-Encoding: chunked"],
    ])("text and %i bytes in parts form one body with %s", async (size, header) => {
      const parts = ["a", "é", Buffer.alloc(size, "x"), "", "☃", "z"];
      handler = () => ({ status: 200, headers: [], body: parts });

      const [head, payload = ""] = (await exchange(GET)).split(/\r\n\r\n(.*)/s);
      const headAlone = await exchange("HEAD /a HTTP/1.1\r\nHost: localhost\r\n\r\n");

      expect(head).toContain(header);
      const joined = payload.replaceAll(/(?:^|\r\n)[\da-f]+\r\n/g, "").trimEnd();
      expect(Buffer.from(joined, "latin1").toString()).toBe(`aé${"x".repeat(size)}☃z`);
      expect(headAlone).toMatch(/^HTTP\/1\.1 200 OK\r\n[^]*\r\n\r\n$/);
      expect(headAlone).not.toContain("xxx");
    });

    test("responds to pipelined requests in order", async () => {
      const { promise, resolve } = Promise.withResolvers<HttpResponse>();
      handler = (request) => (request.path === "/slow" ? promise : text("fast"));
      await using connection = await RawConnection.open(listener.url);

      connection.send(
        "GET /slow HTTP/1.1\r\nHost: localhost\r\n\r\nGET /fast HTTP/1.1\r\nHost: localhost\r\n\r\n",
      );
      await new Promise((done) => setImmediate(done));
      resolve(text("slow"));

      expect(await connection.until("fast")).toMatch(/slow.*fast/s);
    });

    test.each<[string, HttpHandler]>([
      [
        "throws",
        () => {
          throw new Error("bug");
        },
      ],
      ["rejects", () => Promise.reject(new Error("bug"))],
    ])("logs the error and returns a generic 500 if the handler %s", async (_name, broken) => {
      handler = broken;

      const reply = await exchange(GET);

      expect(reply).toMatch(/^HTTP\/1\.1 500 .*\r\n\r\nInternal Server Error\n$/s);
      expect(reply).not.toContain("bug");
      expect(errors).toEqual(["request handler failed"]);
    });
  });

  describe("streams", () => {
    test("sends the head first, then each part as a chunk, then the final chunk", async () => {
      const iterations = [
        Promise.withResolvers<void>(),
        Promise.withResolvers<void>(),
        Promise.withResolvers<void>(),
      ] as const;
      handler = () => ({
        status: 200,
        headers: [],
        body: (async function* () {
          await iterations[0].promise;
          yield "one\n";
          await iterations[1].promise;
          yield Buffer.from("two\n");
          await iterations[2].promise;
        })(),
      });
      await using connection = await RawConnection.open(listener.url);

      connection.send(GET);
      expect(await connection.until("\r\n\r\n")).toMatch(/Transfer-Encoding: chunked\r\n\r\n$/);
      iterations[0].resolve();
      expect(await connection.until("one")).toMatch(/\r\n\r\n4\r\none\n\r\n$/);
      iterations[1].resolve();
      expect(await connection.until("two")).toMatch(/one\n\r\n4\r\ntwo\n\r\n$/);
      iterations[2].resolve();
      expect(await connection.until("0\r\n")).toMatch(/two\n\r\n0\r\n\r\n$/);
    });

    test.each([
      ["text", "two", "3\r\ntwo\r\n"],
      ["text of several bytes a character", "é", "2\r\n\xc3\xa9\r\n"],
      ["nothing", "", ""],
    ])("a source can signal its end together with its last part: %s", async (_, last, chunk) => {
      // node:http merges the writes of one event-loop iteration.
      const joined = { two: "6\r\nonetwo\r\n", é: "5\r\none\xc3\xa9\r\n" }[last];
      const parts: string[] = [];
      const source = {
        get isOver() {
          return parts.length === 0;
        },
        next: () => {
          const value = parts.shift();
          return Promise.resolve(
            value === undefined ? { done: true as const, value } : { done: false as const, value },
          );
        },
      };
      handler = () => ({ status: 200, headers: [], body: { [Symbol.asyncIterator]: () => source } });

      for (let n = 0; n < 2; n++) {
        parts.push("one", last);
        const [, chunks] = (await exchange(GET)).split(/\r\n\r\n([^]*)/);
        expect([`3\r\none\r\n${chunk}0\r\n\r\n`, `${joined}0\r\n\r\n`]).toContain(chunks);
      }
    });

    test("a failing source closes the connection without a final chunk and logs one rate-limited warning", async () => {
      const failing = Promise.withResolvers<never>();
      handler = () => ({
        status: 200,
        headers: [],
        body: (async function* () {
          yield "one";
          await failing.promise;
        })(),
      });
      await using connection = await RawConnection.open(listener.url);
      await using another = await RawConnection.open(listener.url);

      for (const one of [connection, another]) {
        one.send(GET);
        await one.until("one\r\n");
      }
      failing.reject(new Error("bug"));

      expect(await connection.untilClosed()).toMatch(/3\r\none\r\n$/);
      expect(await another.untilClosed()).toMatch(/3\r\none\r\n$/);
      expect(warnings).toEqual(["streaming response aborted"]);
    });

    test("logs nothing if a source aborts because its client disconnected", async () => {
      const { promise: left, reject: leave } = Promise.withResolvers<never>();
      handler = ({ signal }) => {
        signal.addEventListener("abort", () => leave(signal.reason));
        return { status: 200, headers: [], body: { [Symbol.asyncIterator]: () => ({ next: () => left }) } };
      };
      const connection = await RawConnection.open(listener.url);
      connection.send(GET);
      await connection.until("\r\n\r\n");

      await connection[Symbol.asyncDispose]();
      await expect(left).rejects.toThrow("client went away");
      await new Promise((resolve) => setImmediate(resolve));

      expect(warnings).toEqual([]);
    });

    test("a disconnect stops the body and aborts the signal, also for pipelined requests", async () => {
      const sources: Source[] = [];
      const aborted: Promise<void>[] = [];
      handler = ({ signal }) => {
        const source = new Source();
        sources.push(source);
        aborted.push(new Promise((resolve) => signal.addEventListener("abort", () => resolve())));
        return { status: 200, headers: [], body: source };
      };
      const connection = await RawConnection.open(listener.url);
      connection.send(GET + GET);
      await connection.until("\r\n\r\n");

      await connection[Symbol.asyncDispose]();
      await Promise.all(aborted);

      // node:http runs pipelined handlers concurrently, and the kv engine runs them sequentially.
      expect(sources.map((source) => source.isReturned)).toEqual(engine === "kv" ? [true] : [true, true]);
    });

    test("a complete response does not abort the signal", async () => {
      let signal: AbortSignal | null = null;
      handler = (request) => {
        signal ??= request.signal;
        return text("ok");
      };

      await exchange(GET);
      await listener.close();

      expect(signal).toMatchObject({ aborted: false });
    });
  });

  describe("returns 400 and closes the connection for a malformed request", () => {
    test.each([
      ["request line", "FOO\r\n\r\n"],
      ["blank in the target", "GET /a b HTTP/1.1\r\nHost: localhost\r\n\r\n"],
      ["bad escape in the path", "GET /%zz HTTP/1.1\r\nHost: localhost\r\n\r\n"],
      ["target without a path", "GET * HTTP/1.1\r\nHost: localhost\r\n\r\n"],
      ["no Host", "GET / HTTP/1.1\r\n\r\n"],
      [
        "two lengths",
        "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab",
      ],
      [
        "length and chunks",
        "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
      ],
      ["length that is no number", "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1x\r\n\r\na"],
      ["bare line feeds", "GET / HTTP/1.1\nHost: localhost\n\n"],
      ["folded header", "GET / HTTP/1.1\r\nHost: localhost\r\nA: b\r\n c\r\n\r\n"],
    ])("%s", async (_name, bytes) => {
      handler = () => text("reached");
      await using connection = await RawConnection.open(listener.url);

      connection.send(bytes);
      const reply = await connection.untilClosed();

      expect(reply).toMatch(/^HTTP\/1\.1 400 /);
      expect(reply).toContain("Connection: close");
      expect(reply).not.toContain("reached");
    });

    test("returns 431 for a head above 1 MiB", async () => {
      handler = () => text("reached");
      await using connection = await RawConnection.open(listener.url);

      connection.send(`GET / HTTP/1.1\r\nHost: localhost\r\nX: ${"a".repeat(1_200_000)}\r\n\r\n`);

      expect(await connection.untilClosed()).toMatch(
        /^HTTP\/1\.1 431 .*431 Request Header Fields Too Large$/s,
      );
    });

    test("returns 400 for garbage after a completed request", async () => {
      handler = async () => text("ok");
      await using connection = await RawConnection.open(listener.url);

      connection.send(GET);
      await connection.until("ok");
      connection.send("GARBAGE\r\n\r\n");

      expect(await connection.untilClosed()).toMatch(/ok.*400 Bad Request$/s);
    });

    test("closes the connection on garbage after a pending request", async () => {
      const { promise, resolve } = Promise.withResolvers<HttpResponse>();
      const requested = Promise.withResolvers<void>();
      handler = () => {
        requested.resolve();
        return promise;
      };
      await using connection = await RawConnection.open(listener.url);

      connection.send(`${GET}GARBAGE\r\n\r\n`);
      await requested.promise;
      if (engine === "kv") resolve(text("late"));

      // node:http parses pipelined input immediately, and the kv engine only after the pending response.
      const expected = engine === "kv" ? /^HTTP\/1\.1 200 .*late.*HTTP\/1\.1 400 .*400 Bad Request$/s : /^$/;
      expect(await connection.untilClosed()).toMatch(expected);
    });
  });

  test.runIf(process.platform === "linux" && Socket.prototype.setKeepAlive.length >= 4)(
    "probes an idle connection before load balancers drop it, and tolerates minutes without a reply",
    async () => {
      using setKeepAlive = vi.spyOn(Socket.prototype, "setKeepAlive");
      handler = () => text("ok");
      await using connection = await RawConnection.open(listener.url);
      connection.send(GET);
      await connection.until("ok");

      const port = Number(new URL(listener.url).port);
      // The keepalive timer starts only after the last response is acknowledged.
      await expect.poll(() => secondsToProbe(port)).toBeGreaterThan(0);
      expect(await secondsToProbe(port)).toBeLessThanOrEqual(30);
      // The interval and count are visible only in the arguments to Node: every 30 s, nine times.
      expect(setKeepAlive.mock.calls).toEqual([[true, 30_000, 30_000, 9]]);
    },
  );

  describe("drain", () => {
    const FOREVER_MS = 1_000_000;

    test("keeps serving, closes each connection after its next response, and refuses new connections", async () => {
      const late = Promise.withResolvers<HttpResponse>();
      const requested = Promise.withResolvers<void>();
      handler = (request) => {
        if (request.path !== "/late") return text("ok");
        requested.resolve();
        return late.promise;
      };
      await using idle = await RawConnection.open(listener.url);
      await using busy = await RawConnection.open(listener.url);
      idle.send(GET);
      await idle.until("ok");
      busy.send(GET.replace("/a", "/late"));
      await requested.promise;

      const drained = listener.drain(FOREVER_MS);
      await untilRefused(listener.url);
      late.resolve(text("late"));
      expect(await busy.untilClosed()).toMatch(/Connection: close\r\n.*late$/s);
      idle.send(GET);
      await drained;

      expect(await idle.untilClosed()).toMatch(/ok.*Connection: close\r\n.*ok$/s);
    });

    test("leaves an idle connection open when the time limit expires", async () => {
      handler = () => text("ok");
      await using idle = await RawConnection.open(listener.url);
      idle.send(GET);
      await idle.until("ok");

      await listener.drain(1);
      idle.send(GET);

      expect(await idle.untilClosed()).toMatch(/ok.*Connection: close\r\n.*ok$/s);
    });
  });

  describe("close", () => {
    // Fake timers keep the grace period from expiring, so a test that depends on it hangs.
    beforeEach(() => {
      vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    });

    afterEach(() => {
      vi.useRealTimers();
    });

    test("closes idle connections, whether used or not", async () => {
      handler = async () => text("ok");
      await using used = await RawConnection.open(listener.url);
      await using unused = await RawConnection.open(listener.url);
      used.send(GET);
      await used.until("ok");

      await listener.close();

      expect(await used.untilClosed()).toMatch(/ok$/);
      expect(await unused.untilClosed()).toBe("");
    });

    test("closes streams without a final chunk and aborts their signals", async () => {
      const { promise, resolve } = Promise.withResolvers<AbortSignal>();
      handler = (request) => {
        resolve(request.signal);
        return { status: 200, headers: [], body: new Source(["event\n"]) };
      };
      await using connection = await RawConnection.open(listener.url);
      connection.send(GET);
      await connection.until("event\n\r\n");

      await listener.close();

      expect(await connection.untilClosed()).toMatch(/event\n\r\n$/);
      expect((await promise).aborted).toBe(true);
    });

    test("closes a stream whose reader is stalled", async () => {
      const requested = Promise.withResolvers<void>();
      let chunksBeforeStop = 0;
      handler = () => ({
        status: 200,
        headers: [],
        body: (async function* () {
          for (; ; chunksBeforeStop++) {
            if (chunksBeforeStop === 3) requested.resolve();
            yield Buffer.alloc(1_000_000);
          }
        })(),
      });
      await using connection = await RawConnection.open(listener.url);
      connection.pause();
      connection.send(GET);
      await requested.promise;

      await listener.close();

      expect(chunksBeforeStop).toBeGreaterThanOrEqual(3);
    });

    test("drops responses that exceed the grace period", async () => {
      const requested = Promise.withResolvers<void>();
      handler = () => {
        requested.resolve();
        return Promise.withResolvers<HttpResponse>().promise;
      };
      await using connection = await RawConnection.open(listener.url);
      connection.send(GET);
      await requested.promise;

      const closed = listener.close();
      vi.advanceTimersByTime(CLOSE_GRACE_MS);
      await closed;

      expect(await connection.untilClosed()).toBe("");
    });

    test("lets a pending response finish", async () => {
      const reply = Promise.withResolvers<HttpResponse>();
      const requested = Promise.withResolvers<void>();
      handler = () => {
        requested.resolve();
        return reply.promise;
      };
      await using connection = await RawConnection.open(listener.url);
      connection.send(GET);
      await requested.promise;

      const closed = listener.close();
      reply.resolve(text("late"));
      await closed;

      expect(await connection.untilClosed()).toMatch(/Connection: close\r\n.*late$/s);
    });

    test("is idempotent and frees the port", async () => {
      const port = Number(new URL(listener.url).port);

      await Promise.all([listener.close(), listener.close()]);

      const again = await listen(handler, { host: "127.0.0.1", port, tls, logger: silentLogger });
      expect(again.url).toBe(listener.url);
      await again.close();
    });
  });

  test("exposes the common name of a client certificate", async () => {
    const asking = {
      key: TEST_KEY,
      cert: TEST_CERTIFICATE,
      ca: TEST_CERTIFICATE,
      requestCert: true,
      rejectUnauthorized: false,
    };
    handler = (request) => text(JSON.stringify(request.remote));
    await using secure = await listen((request) => handler(request), {
      host: "127.0.0.1",
      port: 0,
      tls: asking,
      logger: silentLogger,
    });

    const anonymous = await getSecurely(secure.url, { ca: TEST_CERTIFICATE });
    const named = await getSecurely(secure.url, {
      ca: TEST_CERTIFICATE,
      key: TEST_KEY,
      cert: TEST_CERTIFICATE,
    });

    expect(secure.url).toMatch(/^https:/);
    expect(JSON.parse(anonymous)).toEqual({ address: "127.0.0.1" });
    expect(JSON.parse(named)).toEqual({ address: "127.0.0.1", commonName: "alice", isServer: true });
  });

  test("reports whether a request came over TLS", async () => {
    handler = (request) => text(`secure: ${request.isSecure}`);
    await using connection = await RawConnection.open(listener.url);

    connection.send(GET);

    expect(await connection.until("secure: ")).toContain(`secure: ${tls !== null}`);
  });

  test("rejects with EADDRINUSE if the address is in use", async () => {
    const port = Number(new URL(listener.url).port);

    const second = listen(handler, { host: "127.0.0.1", port, tls, logger: silentLogger });

    await expect(second).rejects.toMatchObject({ code: "EADDRINUSE" });
  });
});

function getSecurely(url: string, options: RequestOptions): Promise<string> {
  return new Promise((resolve, reject) => {
    const request = get(url, { ...options, agent: false }, (response) => {
      let body = "";
      response.setEncoding("utf8");
      response.on("data", (part: string) => (body += part));
      response.on("end", () => resolve(body));
    });
    request.on("error", reject);
  });
}
