import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { setImmediate } from "node:timers/promises";
import type { HttpHandler, HttpRequest } from "@kv/rafthttp/http";
import { expect, test } from "vitest";
import { InflightWrites } from "./inflight-writes.ts";

const never: HttpHandler = () => new Promise(() => {});
const long: HttpHandler = () => ({ status: 200, headers: [], body: Readable.from(["a"]) });

/** Creates a tracker whose timeout never fires. */
function setUp() {
  const writes = new InflightWrites({ after: () => () => {} });
  const send = async (method: string, handler: HttpHandler) =>
    writes.track(handler)({ method } as HttpRequest);
  const longBody = async () => (await send("PUT", long)).body as AsyncIterableIterator<string>;
  return { writes, send, longBody };
}

function isSettled(waiting: Promise<void>): Promise<boolean> {
  return Promise.race([waiting.then(() => true), setImmediate().then(() => setImmediate(false))]);
}

test("does not wait for reads or for completed and failed writes", async () => {
  const { writes, send } = setUp();
  void send("GET", never);
  void send("HEAD", never);
  await send("PUT", () => ({ status: 200, headers: [], body: "" }));
  await expect(send("PUT", () => Promise.reject(new Error("broken")))).rejects.toThrow("broken");

  expect(await isSettled(writes.drain())).toBe(true);
});

test("waits until each streamed response is consumed or abandoned", async () => {
  const { writes, longBody } = setUp();
  const [read, dropped] = [await longBody(), await longBody()];
  const drained = writes.drain();

  expect(await text(read)).toBe("a");
  await read.return?.();
  expect(await isSettled(drained)).toBe(false);

  await dropped.return?.();
  expect(await isSettled(drained)).toBe(true);
});

test("lets the consumer of the last response finish before drain resolves", async () => {
  const { writes, longBody } = setUp();
  const body = await longBody();
  const drained = writes.drain().then(() => "stopped");

  expect(await Promise.race([drained, text(body).then(() => "passed on")])).toBe("passed on");
});
