import { once } from "node:events";
import { connect } from "node:http2";
import { expect, test } from "vitest";
import { RawConnection } from "../../../test/support/raw-connection.ts";
import { silentLogger } from "../../../test/support/silent-logger.ts";
import { listenKv } from "./kv.ts";

const PREFACE = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const NO_SETTINGS = "\0\0\0\x04\0\0\0\0\0";
const CALL = { ":method": "POST", ":path": "/etcdserverpb.KV/Range", "content-type": "application/grpc" };

async function start() {
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (line: string) => void warnings.push(line) };
  const listener = await listenKv(() => ({ status: 200, headers: [], body: "reached" }), {
    host: "127.0.0.1",
    port: 0,
    tls: null,
    logger,
  });
  return { listener, warnings };
}

test("responds to a v3 client with gRPC UNIMPLEMENTED and logs a warning", async () => {
  const { listener, warnings } = await start();
  const session = connect(listener.url);
  const calls = Array.from({ length: 3 }, () => session.request(CALL));

  const responses = await Promise.all(calls.map(async (call) => (await once(call, "response"))[0]));
  const ping = await new Promise((resolve) => session.ping((error) => resolve(error)));

  for (const response of responses) {
    expect(response).toMatchObject({
      ":status": 200,
      "content-type": "application/grpc",
      "grpc-status": "12",
      "grpc-message": "there is only etcd's v2 API here: for etcdctl set ETCDCTL_API=2",
    });
  }
  expect(ping).toBeNull();
  expect(warnings).toEqual(["rejected v3 API request"]);

  const closed = once(session, "close");
  await listener.close();
  await closed;
});

test("accepts frames split at any point and closes the connection on invalid input", async () => {
  const { listener } = await start();
  await using connection = await RawConnection.open(listener.url);
  const acknowledged = "\0\0\0\x04\x01\0\0\0\0";

  connection.send(PREFACE);
  await new Promise((resolve) => setImmediate(resolve));
  connection.send(`${NO_SETTINGS}\0\0`);
  expect(await connection.until(acknowledged)).toBe(NO_SETTINGS + acknowledged);
  connection.send("\0\x04\0\0\0\0\0");
  await connection.until(acknowledged + acknowledged);
  connection.send("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n");

  expect(await connection.untilClosed()).not.toContain("reached");
  await listener.close();
});

test.each([
  [
    "settings about pushes, as those of a gateway that looks for etcd 3",
    "\0\0\x06\x04\0\0\0\0\0\0\x02\0\0\0\0",
  ],
  ["another frame", "\0\0\0\x06\0\0\0\0\0"],
  ["a frame that is too long", "\x01\0\0\x04\0\0\0\0\0"],
])("returns 505 for HTTP/2 that starts with %s", async (_name, frames) => {
  const { listener, warnings } = await start();
  await using connection = await RawConnection.open(listener.url);

  connection.send(PREFACE + frames);

  expect(await connection.untilClosed()).toMatch(/^HTTP\/1\.1 505 /);
  expect(warnings).toEqual([]);
  await listener.close();
});
