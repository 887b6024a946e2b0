import dns from "node:dns";
import { expect, test, vi } from "vitest";
import { Client } from "./client.ts";
import { ScriptedServer, json, setEvent } from "./scripted-server.test.support.ts";
import { sharedLookup } from "./shared-lookup.ts";
import { SimulatedTime } from "./simulation.test.support.ts";

/** A system whose answers take so long, and are the number of the question. */
function lookupTaking(delayMs: number, error: Error | null = null) {
  const time = new SimulatedTime();
  let count = 0;
  const lookup = sharedLookup((_name, _options, answer) => {
    const address = `10.0.0.${++count}`;
    time.after(delayMs, () => answer(error, address, 4));
  }, time);
  const find = (name: string) => new Promise((resolve) => lookup(name, {}, (_, address) => resolve(address)));
  return { time, find };
}

test("who asks for a name while it is being looked up gets the same answer", async () => {
  const { time, find } = lookupTaking(5);

  const found = await time.run(Promise.all([find("a"), find("b"), find("a")]));

  expect(found).toEqual(["10.0.0.1", "10.0.0.2", "10.0.0.1"]);
});

test.each([
  ["a quick answer is not kept", 5, null, 0, "10.0.0.2"],
  ["a slow answer is kept", 5_000, null, 9_000, "10.0.0.1"],
  ["a slow answer is not kept for long", 5_000, null, 11_000, "10.0.0.2"],
  ["a slow failure is not kept", 5_000, new Error("no answer"), 0, "10.0.0.2"],
])("%s", async (_, delayMs, error, laterMs, expected) => {
  const { time, find } = lookupTaking(delayMs, error);
  await time.run(find("a"));
  await time.run(time.delay(laterMs));

  expect(await time.run(find("a"))).toBe(expected);
});

test("connections that a client opens together ask the system once", async () => {
  await using server = await ScriptedServer.start(json(setEvent("/a", "v", 7)));
  using lookup = vi.spyOn(dns, "lookup");
  await using client = new Client({ endpoints: [server.url.replace("127.0.0.1", "localhost")] });

  await Promise.all(Array.from({ length: 5 }, () => client.keys.get("/a")));

  expect(lookup.mock.calls.map(([name]) => name)).toEqual(["localhost"]);
});
