import net, { Socket, type LookupFunction } from "node:net";
import { expect, test, vi } from "vitest";
import { patientConnector } from "./connector.ts";
import { Client } from "./client.ts";
import { FrozenServer } from "./frozen-server.test.support.ts";
import { ScriptedServer, json, setEvent } from "./scripted-server.test.support.ts";

test("a server that needs longer than a moment is reached by a name whose other address leads nowhere", async () => {
  await using server = await FrozenServer.start();
  let lookupCount = 0;
  const lookup: LookupFunction = (_name, _options, answer) => {
    if (++lookupCount === 2) server.thaw();
    const addresses = [
      { address: "127.0.0.1", family: 4 },
      { address: "::1", family: 6 },
    ];
    process.nextTick(answer, null, addresses);
  };
  const { port } = server;
  const target = { hostname: "name.example", host: `name.example:${port}`, protocol: "http:", port };

  const socket = await new Promise<Socket>((resolve, reject) => {
    patientConnector(new Set(), { lookup })(target, (error, connected) => {
      if (error === null) resolve(connected);
      else reject(error);
    });
  });

  expect(lookupCount).toBe(2);
  socket.destroy();
});

test("a server on another continent has time to answer before an address that is silent", async () => {
  using connect = vi.spyOn(net, "connect");
  await using server = await ScriptedServer.start(json(setEvent("/a", "v", 7)));
  await using client = new Client({ endpoints: [server.url] });

  await client.keys.get("/a");

  expect(connect).toHaveBeenCalledWith(expect.objectContaining({ autoSelectFamilyAttemptTimeout: 500 }));
});

test.runIf(Socket.prototype.setKeepAlive.length >= 4)(
  "a server that is silent is probed every half minute, and not given up for minutes",
  async () => {
    using setKeepAlive = vi.spyOn(Socket.prototype, "setKeepAlive");
    await using server = await ScriptedServer.start(json(setEvent("/a", "v", 7)));
    await using client = new Client({ endpoints: [server.url] });

    await client.keys.get("/a");

    expect(setKeepAlive.mock.lastCall).toEqual([true, 30_000, 30_000, 9]);
  },
);
