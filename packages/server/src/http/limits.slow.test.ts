// Checks that both engines reject oversized requests quickly, with a clear error, and without retaining
// memory.

import type { Listener } from "@kv/http";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { checkedHandler } from "../../test/support/http/leak-check.ts";
import { listenKv } from "../../../http/src/engine/kv/kv.ts";
import { listenNode } from "../../../http/src/engine/node/node.ts";
import { RawConnection } from "../../../http/test/support/raw-connection.ts";
import { silentLogger } from "../../../http/test/support/silent-logger.ts";
import { startedServer } from "../../test/support/http/started-server.ts";
import type { EtcdServer } from "../server.ts";

const FORM_SIZE_MAX_BYTES = 10_485_760;
const FORM_TYPE = "Content-Type: application/x-www-form-urlencoded";

/** A path with this many levels made etcd allocate gigabytes. */
const LEVEL_COUNT = 100_000;

/** Generous for a slow machine. Quadratic behaviour would take minutes. */
const CPU_TIME_MAX_MS = 5_000;
const MEMORY_MAX_BYTES = 300 * 1024 * 1024;

const now = () => 0n;

describe.each([
  { title: "kv", listen: listenKv },
  { title: "node", listen: listenNode },
])("engine $title", ({ listen }) => {
  let server: EtcdServer;
  let listener: Listener;
  let before: { readonly cpu: NodeJS.CpuUsage; readonly memory: number; readonly index: number };

  beforeEach(async () => {
    server = await startedServer();
    listener = await listen(checkedHandler(server, { now, logger: silentLogger }), {
      host: "127.0.0.1",
      port: 0,
      tls: null,
      logger: silentLogger,
    });
    before = { cpu: process.cpuUsage(), memory: process.memoryUsage.rss(), index: server.etcdIndex };
  });

  afterEach(async () => {
    await listener.close();
    await server.close();
  });

  /** Sends one request, checks that it was cheap and changed nothing, and returns the response. */
  async function responseTo(request: string, until: string): Promise<string> {
    await using connection = await RawConnection.open(listener.url);
    connection.send(request);
    const response = await connection.until(until);
    const { user, system } = process.cpuUsage(before.cpu);
    expect((user + system) / 1_000).toBeLessThan(CPU_TIME_MAX_MS);
    expect(process.memoryUsage.rss() - before.memory).toBeLessThan(MEMORY_MAX_BYTES);
    expect(server.etcdIndex).toBe(before.index);
    return response;
  }

  test.each(["GET", "PUT", "DELETE"])(
    "%s of a path of 100,000 levels is an invalid field",
    async (method) => {
      const path = `/v2/keys${"/a".repeat(LEVEL_COUNT)}`;

      const response = await responseTo(`${method} ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`, "\n\r\n{");

      expect(response).toMatch(/^HTTP\/1\.1 400 Bad Request\r\n/);
      expect(response).toContain(
        '{"errorCode":209,"message":"Invalid field","cause":"key has more than 1000 levels"',
      );
    },
  );

  test("redirects a path of 100,000 empty levels", async () => {
    const path = `/v2/keys${"/".repeat(LEVEL_COUNT)}`;

    const response = await responseTo(`GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`, "\r\n\r\n");

    expect(response).toMatch(/^HTTP\/1\.1 301 /);
    expect(response).toContain("\r\nLocation: /v2/keys/\r\n");
  });

  test("returns 431 for a 1 MiB key", async () => {
    const path = `/v2/keys/${"a".repeat(1_048_576)}`;

    const response = await responseTo(`PUT ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`, "\r\n\r\n");

    expect(response).toMatch(/^HTTP\/1\.1 431 Request Header Fields Too Large\r\n/);
  });

  test("rejects a form above 10 MiB before reading it", async () => {
    const head = `PUT /v2/keys/a HTTP/1.1\r\nHost: localhost\r\n${FORM_TYPE}\r\nContent-Length: ${FORM_SIZE_MAX_BYTES + 1}`;

    const response = await responseTo(`${head}\r\n\r\nvalue=`, "}\n");

    expect(response).toMatch(/^HTTP\/1\.1 400 Bad Request\r\n/);
    expect(response).toContain('"message":"Invalid POST form","cause":"http: POST too large"');
  });

  test("rejects a chunked form once it exceeds 10 MiB", async () => {
    const head = `PUT /v2/keys/a HTTP/1.1\r\nHost: localhost\r\n${FORM_TYPE}\r\nTransfer-Encoding: chunked`;
    const chunk = `100000\r\n${"a".repeat(0x100000)}\r\n`;

    const response = await responseTo(`${head}\r\n\r\n${chunk.repeat(11)}0\r\n\r\n`, "}\n");

    expect(response).toContain('"message":"Invalid POST form","cause":"http: POST too large"');
  });

  test.each(["a=1&", "a&", "value=1&"])("rejects 100,000 parameters %s and accepts 10,000", async (pair) => {
    const send = (count: number): Promise<string> =>
      responseTo(`GET /v2/keys/a?${pair.repeat(count)} HTTP/1.1\r\nHost: localhost\r\n\r\n`, "}\n");

    expect(await send(100_000)).toContain(
      '"message":"Invalid POST form","cause":"more than 10000 parameters"',
    );
    expect(await send(10_000)).toContain('"errorCode":100');
    expect(await send(10_001)).toContain('"errorCode":210');
  });
});
