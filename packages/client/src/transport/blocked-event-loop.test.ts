import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { expect, test } from "vitest";
import { Client } from "../client.ts";

const TIMEOUT_MS = 250;
const [BLOCKED, RESPONDED] = [0, 1] as const;

/** A server that reports each request, then responds once the main thread is blocked. */
const SERVER = `
  const { createServer } = require("node:http");
  const { parentPort, workerData } = require("node:worker_threads");
  const body = JSON.stringify({ action: "set", node: { key: "/a", value: "1", modifiedIndex: 8, createdIndex: 8 } });
  const server = createServer((request, response) => {
    request.resume().once("end", () => {
      parentPort.postMessage("asked");
      Atomics.wait(workerData, ${BLOCKED}, 0);
      response.end(body, () => {
        Atomics.store(workerData, ${RESPONDED}, 1);
        Atomics.notify(workerData, ${RESPONDED});
      });
    });
  });
  server.listen(0, "127.0.0.1", () => parentPort.postMessage(server.address().port));
`;

test("does not time out a write whose response arrived while the event loop was blocked", async () => {
  const flags = new Int32Array(new SharedArrayBuffer(8));
  const set = (flag: number, value: number): void => {
    Atomics.store(flags, flag, value);
    Atomics.notify(flags, flag);
  };
  const server = new Worker(SERVER, { eval: true, workerData: flags });
  try {
    const [port]: unknown[] = await once(server, "message");
    await using client = new Client({ endpoints: [`127.0.0.1:${String(port)}`] });
    set(BLOCKED, 1);
    await Promise.all([client.keys.set("/a", "1"), once(server, "message")]); // Loads undici and connects.
    set(BLOCKED, 0);
    set(RESPONDED, 0);

    const writing = client.keys.set("/a", "1", { timeoutMs: TIMEOUT_MS });
    await once(server, "message");
    await new Promise(setImmediate); // From here, the event loop runs timers before it polls sockets.
    set(BLOCKED, 1);
    Atomics.wait(flags, RESPONDED, 0);
    for (const startMs = performance.now(); performance.now() - startMs <= TIMEOUT_MS;);

    expect((await writing).node.modifiedIndex).toBe(8);
  } finally {
    await server.terminate();
  }
});
