import { createSocket } from "node:dgram";
import { once } from "node:events";
import { connect } from "node:net";
import type { Socket } from "node:net";
import { buffer } from "node:stream/consumers";
import { decode, encode, streamDecode, streamEncode } from "dns-packet";
import type { Packet } from "dns-packet";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { freePort } from "../../../../testing/support/free-port.mjs";
import { CONNECTIONS_MAX, IDLE_TIMEOUT_MS, listen } from "./listener.ts";
import { Zone } from "./zone.ts";

/** `freePort` holds the UDP port on 127.0.0.1 as its reservation. */
const ip = process.platform === "linux" ? "127.0.0.2" : "::1";
const QUERY: Packet = { questions: [{ name: "web.kv.internal", type: "A" }] };
const ANSWER = { answers: [{ data: "10.0.0.1" }] };
let port: number;
let listener: Disposable;

beforeEach(async () => {
  const zone = new Zone({
    domain: "kv.internal",
    ttl: 5,
    addresses: ["10.0.0.53"],
    warn: () => expect.unreachable(),
  });
  zone.update("/web/a", "10.0.0.1:80");
  zone.isLoaded = true;
  port = await freePort();
  listener = await listen(zone, { ip, port, onError: () => expect.unreachable() });
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
});

afterEach(() => {
  listener[Symbol.dispose]();
  vi.useRealTimers();
});

async function exchange(socket: Socket = connect(port, ip)): Promise<Socket> {
  socket.write(streamEncode(QUERY));
  expect(streamDecode((await once(socket, "data"))[0])).toMatchObject(ANSWER);
  return socket;
}

test("keeps serving after malformed packets and a reset", async () => {
  await using udp = createSocket(ip === "::1" ? "udp6" : "udp4");
  for (const packet of ["", "not a DNS query", encode(QUERY)]) udp.send(packet, port, ip);
  expect(decode((await once(udp, "message"))[0])).toMatchObject(ANSWER);

  for (const text of ["\0\0", "GET / HTTP/1.1\r\n"]) {
    const socket = connect(port, ip);
    socket.write(text);
    expect(await buffer(socket)).toHaveLength(0);
  }
  (await exchange()).resetAndDestroy();
  await exchange();
});

test("responds to split and pipelined queries, also after a half-close", async () => {
  const queries = Buffer.concat([1, 2, 3].map((id) => streamEncode({ ...QUERY, id })));
  const socket = connect(port, ip);
  socket.write(queries.subarray(0, 1));
  await exchange();

  const responses = await buffer(socket.end(queries.subarray(1)));

  const ids = [0, 1, 2].map((n) => streamDecode(responses.subarray((n * responses.length) / 3)).id);
  expect(ids).toStrictEqual([1, 2, 3]);
});

test("closes the least recently used connection at the limit, and idle connections", async () => {
  const [busy, idle] = [await exchange(), await exchange()];
  for (let count = 2; count < CONNECTIONS_MAX; count++) await exchange();
  await exchange(busy);

  await Promise.all([once(idle, "close"), exchange()]);
  await exchange(busy);
  vi.advanceTimersByTime(IDLE_TIMEOUT_MS);

  expect(await once(busy, "close")).toStrictEqual([false]);
});
