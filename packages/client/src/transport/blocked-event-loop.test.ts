import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { expect, test } from "vitest";
import { Client } from "./client.ts";

const TIMEOUT_MS = 250;
const [STANDS_STILL, ANSWERED] = [0, 1] as const;

/** Says when it has a request, and answers it when nobody can hear that. */
const SERVER = `
  const { createServer } = require("node:http");
  const { parentPort, workerData } = require("node:worker_threads");
  const body = JSON.stringify({ action: "set", node: { key: "/a", value: "1", modifiedIndex: 8, createdIndex: 8 } });
  const server = createServer((request, response) => {
    request.resume().once("end", () => {
      parentPort.postMessage("asked");
      Atomics.wait(workerData, ${STANDS_STILL}, 0);
      response.end(body, () => {
        Atomics.store(workerData, ${ANSWERED}, 1);
        Atomics.notify(workerData, ${ANSWERED});
      });
    });
  });
  server.listen(0, "127.0.0.1", () => parentPort.postMessage(server.address().port));
`;

test("a write that was answered while this process stood still is no timeout", async () => {
  const signs = new Int32Array(new SharedArrayBuffer(8));
  const set = (sign: number, value: number): void => {
    Atomics.store(signs, sign, value);
    Atomics.notify(signs, sign);
  };
  const server = new Worker(SERVER, { eval: true, workerData: signs });
  try {
    const [port]: unknown[] = await once(server, "message");
    await using client = new Client({ endpoints: [`127.0.0.1:${String(port)}`] });
    set(STANDS_STILL, 1);
    await Promise.all([client.keys.set("/a", "1"), once(server, "message")]); // loads what it needs, and connects
    set(STANDS_STILL, 0);
    set(ANSWERED, 0);

    const writing = client.keys.set("/a", "1", { timeoutMs: TIMEOUT_MS });
    await once(server, "message");
    await new Promise(setImmediate); // from here on timers come before sockets
    set(STANDS_STILL, 1);
    Atomics.wait(signs, ANSWERED, 0);
    for (const startMs = performance.now(); performance.now() - startMs <= TIMEOUT_MS;);

    expect((await writing).node.modifiedIndex).toBe(8);
  } finally {
    await server.terminate();
  }
});
