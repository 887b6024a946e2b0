import net, { Socket, type LookupFunction } from "node:net";
import { expect, test, vi } from "vitest";
import { retryingConnector } from "./connector.ts";
import { Client } from "../../client.ts";
import { FrozenServer } from "../../../test/support/frozen-server.ts";
import { ScriptedServer, json, setEvent } from "../../../test/support/scripted-server.ts";

test("connects to a slow server whose host name also has an unreachable address", async () => {
  await using server = await FrozenServer.start();
  let lookupCount = 0;
  const lookup: LookupFunction = (_name, _options, callback) => {
    if (++lookupCount === 2) server.thaw();
    const addresses = [
      { address: "127.0.0.1", family: 4 },
      { address: "::1", family: 6 },
    ];
    process.nextTick(callback, null, addresses);
  };
  const { port } = server;
  const target = { hostname: "name.example", host: `name.example:${port}`, protocol: "http:", port };

  const socket = await new Promise<Socket>((resolve, reject) => {
    retryingConnector(new Set(), { lookup })(target, (error, connected) => {
      if (error === null) resolve(connected);
      else reject(error);
    });
  });

  expect(lookupCount).toBe(2);
  socket.destroy();
});

test("allows each address 500 ms, enough for a server on another continent", async () => {
  using connect = vi.spyOn(net, "connect");
  await using server = await ScriptedServer.start(json(setEvent("/a", "v", 7)));
  await using client = new Client({ endpoints: [server.url] });

  await client.keys.get("/a");

  expect(connect).toHaveBeenCalledWith(expect.objectContaining({ autoSelectFamilyAttemptTimeout: 500 }));
});

test.runIf(Socket.prototype.setKeepAlive.length >= 4)(
  "sends TCP keepalive probes every 30 s and tolerates several minutes of silence",
  async () => {
    using setKeepAlive = vi.spyOn(Socket.prototype, "setKeepAlive");
    await using server = await ScriptedServer.start(json(setEvent("/a", "v", 7)));
    await using client = new Client({ endpoints: [server.url] });

    await client.keys.get("/a");

    expect(setKeepAlive.mock.lastCall).toEqual([true, 30_000, 30_000, 9]);
  },
);
