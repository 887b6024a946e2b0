import { once } from "node:events";
import { createServer, Socket } from "node:net";
import { expect, test, vi } from "vitest";
import { peerConnector } from "./dispatcher.ts";
import { systemHosts } from "./dns-cache.ts";

test("marks a cached DNS result as suspect if the connection fails", async () => {
  const doubt = vi.spyOn(systemHosts, "doubt");
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = server.address();
  const port = typeof address === "object" ? String(address?.port) : "";
  await new Promise((resolve) => server.close(resolve));

  const connect = peerConnector({ dialTimeoutMs: 1_000, tls: null });
  const error = await new Promise((resolve) => {
    connect({ hostname: "localhost", protocol: "http:", port }, (...[failure]) => resolve(failure));
  });

  expect(error).toBeInstanceOf(Error);
  expect(doubt).toHaveBeenCalledWith("localhost");
});

test("connects to a slow host whose name also has an unreachable address", async () => {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = server.address();
  const port = typeof address === "object" ? String(address?.port) : "";
  const addresses = [
    { address: "127.0.0.1", family: 4 },
    { address: "::1", family: 6 },
  ];
  let lookupCount = 0;
  using lookup = vi.spyOn(systemHosts, "lookup").mockImplementation((_name, _options, callback) => {
    process.nextTick(() => {
      callback(null, addresses);
      if (++lookupCount > 1) return;
      // Blocking the event loop makes a loopback connection look like one with high latency.
      const sleeper = new Int32Array(new SharedArrayBuffer(4));
      Atomics.wait(sleeper, 0, 0, 1_000);
    });
  });

  const connect = peerConnector({ dialTimeoutMs: 5_000, tls: null });
  const error = await new Promise((resolve) => {
    connect({ hostname: "name.example", protocol: "http:", port }, (failure, socket) => {
      socket?.destroy();
      resolve(failure);
    });
  });

  expect(error).toBeNull();
  expect(lookup).toHaveBeenCalledTimes(2);
  server.close();
});

test.runIf(Socket.prototype.setKeepAlive.length >= 4)(
  "sends TCP keepalive probes every 30 s on an idle connection",
  async () => {
    using setKeepAlive = vi.spyOn(Socket.prototype, "setKeepAlive");
    const server = createServer().listen(0, "127.0.0.1");
    await once(server, "listening");
    const address = server.address();
    const port = typeof address === "object" ? String(address?.port) : "";

    const connect = peerConnector({ dialTimeoutMs: 10_000, tls: null });
    const socket = await new Promise<Socket | null>((resolve) => {
      connect({ hostname: "127.0.0.1", protocol: "http:", port }, (...result) => resolve(result[1]));
    });

    expect(setKeepAlive).toHaveBeenLastCalledWith(true, 30_000, 30_000, 9);
    socket?.destroy();
    server.close();
  },
);
