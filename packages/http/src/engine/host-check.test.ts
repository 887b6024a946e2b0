import { once } from "node:events";
import { connect as connectHttp2 } from "node:http2";
import { connect } from "node:net";
import type { HttpHandler } from "@kv/rafthttp/http";
import { describe, expect, onTestFinished, test } from "vitest";
import { listen as listenHttp2 } from "../../test/support/grpc-listener.ts";
import { silentLogger } from "../../test/support/silent-logger.ts";
import type { Listener } from "./engine.ts";
import { listenKv } from "./kv/kv.ts";
import { listenNode } from "./node/node.ts";

const OK = { status: 200, headers: [], body: "ok" };
const handler: HttpHandler = () => ({ ...OK, again: () => OK });

/** Sends one GET for each Host on a single connection, and returns the statuses. */
async function statusesOf({ url }: Listener, hosts: readonly string[]): Promise<number[]> {
  const socket = connect(Number(/\d+$/.exec(url)?.[0]), "127.0.0.1");
  onTestFinished(() => void socket.destroy());
  const statuses: number[] = [];
  for (const host of hosts) {
    socket.write(`GET /a HTTP/1.1\r\nHost: ${host}\r\n\r\n`);
    statuses.push(Number(String(await once(socket, "data")).split(" ")[1]));
  }
  return statuses;
}

describe.each([
  ["kv", listenKv],
  ["node", listenNode],
])("%s engine", (_, listen) => {
  const options = {
    port: 0,
    tls: null,
    logger: silentLogger,
    acceptsHost: (name: string) => name === "kv.example",
  };

  // 127.1 is a name that every system resolves to loopback.
  test.each(["127.0.0.1", "127.1"])(
    "on %s, accepts only known names, also after repeated GETs",
    async (host) => {
      await using listener = await listen(handler, { ...options, host });
      const known = [
        "localhost",
        "localhost",
        "LOCALHOST.:1",
        "10.0.0.1:2379",
        "[::1]:1",
        "KV.example.:80",
        host,
      ];
      const unknown = [
        "evil.example",
        "evil.example",
        "localhost.evil.example",
        "127.0.0.1.evil.example:1",
        "[evil]",
      ];

      const statuses = await statusesOf(listener, [...known, ...unknown, "localhost"]);

      expect(statuses).toEqual([...known.map(() => 200), ...unknown.map(() => 421), 200]);
    },
  );

  test("on all addresses, accepts every name", async () => {
    await using listener = await listen(handler, { ...options, host: "0.0.0.0" });

    expect(await statusesOf(listener, ["alias.example"])).toEqual([200]);
  });
});

test.each([
  ["localhost:1", 200],
  ["evil.example", 421],
])("a plain HTTP/2 request for %s gets %i", async (authority, status) => {
  const { listener } = await listenHttp2(() => OK);
  const session = connectHttp2(listener.url);
  onTestFinished(() => session.destroy());

  const [headers] = await once(
    session.request({ ":path": "/", ":authority": authority }).resume(),
    "response",
  );

  expect(headers).toMatchObject({ ":status": status });
});
