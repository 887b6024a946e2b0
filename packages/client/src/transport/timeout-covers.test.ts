import { describe, expect, test } from "vitest";
import { Client } from "../client.ts";
import { ManualClock, ScriptedServer, setEvent } from "../../test/support/scripted-server.ts";
import type { Transport } from "./transport.ts";

describe("timeoutCovers", () => {
  test('with "head", allows the body to arrive after the timeout', async () => {
    const clock = new ManualClock();
    const transport = slowBody(clock);
    await using client = new Client({
      endpoints: ["h:1"],
      clock,
      transport,
      timeoutMs: 250,
      timeoutCovers: "head",
    });

    expect((await client.keys.get("/a")).node.value).toBe("v");
    expect(clock.delays).toEqual([250]);
  });

  test('with "head", times out if no headers arrive', async () => {
    const clock = new ManualClock();
    await using server = await ScriptedServer.start(() => clock.fire());
    await using client = new Client({
      endpoints: [server.url],
      clock,
      rounds: 1,
      timeoutMs: 250,
      timeoutCovers: "head",
    });

    await expect(client.keys.get("/a")).rejects.toMatchObject({ code: "E_TIMEOUT" });
  });

  test("covers the whole response by default", async () => {
    const clock = new ManualClock();
    const transport = slowBody(clock);
    await using client = new Client({ endpoints: ["h:1"], clock, transport, rounds: 1, timeoutMs: 250 });

    await expect(client.keys.get("/a")).rejects.toMatchObject({ code: "E_TIMEOUT" });
  });
});

/** Returns a transport that sends the headers immediately and the body after the timeout. */
function slowBody(clock: ManualClock): Transport {
  return {
    send: ({ signal }) =>
      Promise.resolve({
        status: 200,
        header: () => null,
        body: (async function* () {
          await Promise.resolve(); // The client has the headers by now.
          clock.fire();
          signal.throwIfAborted();
          yield Buffer.from(JSON.stringify(setEvent("/a", "v", 7)));
        })(),
      }),
    close: () => Promise.resolve(),
  };
}
