// Checks that a truncated request changes nothing, for every kind of write and every point of truncation.

import type { Listener } from "@kv/http";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { listenKv } from "../../../../http/src/engine/kv/kv.ts";
import { listenNode } from "../../../../http/src/engine/node/node.ts";
import { fakeProcess } from "../../../test/support/http/fake-process.ts";
import { MemoryServer } from "../../../test/support/http/memory-server.ts";
import { RawConnection } from "../../../../http/test/support/raw-connection.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { TEST_CERTIFICATE, TEST_KEY } from "../../../../http/test/support/test-certificate.ts";

const FORM = "Content-Type: application/x-www-form-urlencoded\r\n";
const JSON_BODY = "Content-Type: application/json\r\n";

/** Every kind of mutating request, each with a valid body. */
const REQUESTS: readonly (readonly [line: string, headers: string, body: string])[] = [
  ["PUT /v2/keys/a", "", "value=other"],
  ["PUT /v2/keys/a", "Content-Type: text/plain\r\n", "value=other"],
  ["PUT /v2/keys/a", FORM, "value=other"],
  ["PUT /v2/keys/a?value=other", "", "anything"],
  ["POST /v2/keys/a-queue", "", "value=other"],
  ["POST /v2/keys/a-queue", FORM, "value=other"],
  ["DELETE /v2/keys/a", "", "anything"],
  ["POST /v2/members", JSON_BODY, '{"peerURLs":["http://127.0.0.1:1"]}'],
  ["PUT /v2/members/8e9e05c52164694d", JSON_BODY, '{"peerURLs":["http://127.0.0.1:1"]}'],
  ["DELETE /v2/members/8e9e05c52164694d", "", "anything"],
  ["PUT /v2/auth/users/u", JSON_BODY, '{"user":"u","password":"p"}'],
  ["PUT /v2/auth/roles/r", JSON_BODY, '{"role":"r"}'],
  ["DELETE /v2/auth/users/root", "", "anything"],
  ["DELETE /v2/auth/roles/guest", "", "anything"],
  ["PUT /v2/auth/enable", "", "anything"],
  ["PUT /config/local/log", JSON_BODY, '{"level":"DEBUG"}'],
];

/** The points at which a body is truncated. */
const CUTS: readonly (readonly [name: string, framing: string, part: (body: string) => string])[] = [
  ["before its body", "Content-Length: LENGTH", () => ""],
  ["before the last byte", "Content-Length: LENGTH", (body) => body.slice(0, -1)],
  ["before the first chunk", "Transfer-Encoding: chunked", () => ""],
  ["in a chunk", "Transfer-Encoding: chunked", (body) => `${sizeOf(body)}\r\n${body.slice(0, -1)}`],
  ["before the last chunk", "Transfer-Encoding: chunked", (body) => `${sizeOf(body)}\r\n${body}\r\n`],
  ["in the last chunk", "Transfer-Encoding: chunked", (body) => `${sizeOf(body)}\r\n${body}\r\n0\r\n`],
  ["after it was told to go on", "Expect: 100-continue\r\nContent-Length: LENGTH", () => ""],
];

function sizeOf(body: string): string {
  return body.length.toString(16);
}

function headOf(line: string, headers: string, framing: string, body: string): string {
  const announced = framing.replace("LENGTH", String(body.length));
  return `${line} HTTP/1.1\r\nHost: localhost\r\n${headers}${announced}\r\n\r\n`;
}

const now = () => 0n;

describe.each([
  { title: "kv", listen: listenKv, tls: null },
  { title: "node", listen: listenNode, tls: null },
  { title: "kv with TLS", listen: listenKv, tls: { cert: TEST_CERTIFICATE, key: TEST_KEY } },
  { title: "node with TLS", listen: listenNode, tls: { cert: TEST_CERTIFICATE, key: TEST_KEY } },
])("engine $title", ({ listen, tls }) => {
  // TLS affects only how the disconnect arrives, not the handlers, so a subset is enough.
  const requests = tls === null ? REQUESTS : REQUESTS.slice(0, 3);
  let server: MemoryServer;
  let listener: Listener;
  let levels: string[];

  beforeEach(async () => {
    server = new MemoryServer(now);
    levels = [];
    const set = { dir: false, expiration: null, refresh: false };
    server.store.set("/1/a", { ...set, value: "precious" });
    for (const path of ["/2/users/root", "/2/roles/guest"]) server.store.set(path, { ...set, value: "{}" });
    const deps = { now, logger: silentLogger, process: fakeProcess(levels) };
    const options = { host: "127.0.0.1", port: 0, tls, logger: silentLogger };
    listener = await listen(checkedHandler(server, deps), options);
  });

  afterEach(async () => {
    await listener.close();
  });

  function state(): unknown {
    return [server.etcdIndex, server.raftIndex, server.members(), levels];
  }

  /** Sends a partial request on two connections, then half-closes one and resets the other. */
  async function cutOff(head: string, part: string): Promise<string> {
    await using ended = await RawConnection.open(listener.url);
    await using broken = await RawConnection.open(listener.url);
    for (const connection of [ended, broken]) connection.send(head + part);
    if (head.includes("Expect")) await Promise.all([ended.until("100"), broken.until("100")]);
    ended.endHalf();
    broken.reset();
    return await ended.untilClosed(); // await before the connections are disposed
  }

  test.each(requests)("%s with %j %j changes nothing if truncated", async (line, headers, body) => {
    const before = structuredClone(state());

    const responses = await Promise.all(
      CUTS.map(([, framing, part]) => cutOff(headOf(line, headers, framing, body), part(body))),
    );
    await listener.close();

    const succeeded = CUTS.filter((_cut, at) => /HTTP\/1\.1 2/.test(responses[at] ?? "")).map(
      ([name]) => name,
    );
    expect(succeeded).toEqual([]);
    expect(state()).toEqual(before);
  });

  test.each(requests)("%s with %j %j is executed if complete", async (line, headers, body) => {
    const before = structuredClone(state());
    await using connection = await RawConnection.open(listener.url);

    connection.send(headOf(line, headers, "Transfer-Encoding: chunked", body));
    connection.send(`${sizeOf(body)}\r\n${body}\r\n0\r\n\r\n`);

    expect(await connection.until("\r\n\r\n")).toMatch(/^HTTP\/1\.1 2/);
    expect(state()).not.toEqual(before);
  });
});
