import dns from "node:dns";
import { expect, test, vi } from "vitest";
import { Client } from "../../client.ts";
import { ScriptedServer, json, setEvent } from "../../../test/support/scripted-server.ts";
import { sharedLookup } from "./dns-cache.ts";
import { SimulatedTime } from "../../../test/support/simulation.ts";

/** Returns a shared lookup whose resolver takes `delayMs` and returns a new address for each query. */
function lookupTaking(delayMs: number, error: Error | null = null) {
  const time = new SimulatedTime();
  let count = 0;
  const lookup = sharedLookup((_name, _options, result) => {
    const address = `10.0.0.${++count}`;
    time.after(delayMs, () => result(error, address, 4));
  }, time);
  const find = (name: string) => new Promise((resolve) => lookup(name, {}, (_, address) => resolve(address)));
  return { time, find };
}

test("coalesces concurrent lookups of the same name", async () => {
  const { time, find } = lookupTaking(5);

  const found = await time.run(Promise.all([find("a"), find("b"), find("a")]));

  expect(found).toEqual(["10.0.0.1", "10.0.0.2", "10.0.0.1"]);
});

test.each([
  ["does not cache a fast result", 5, null, 0, "10.0.0.2"],
  ["caches a slow result", 5_000, null, 9_000, "10.0.0.1"],
  ["expires a cached result", 5_000, null, 11_000, "10.0.0.2"],
  ["does not cache a slow failure", 5_000, new Error("no answer"), 0, "10.0.0.2"],
])("%s", async (_, delayMs, error, laterMs, expected) => {
  const { time, find } = lookupTaking(delayMs, error);
  await time.run(find("a"));
  await time.run(time.delay(laterMs));

  expect(await time.run(find("a"))).toBe(expected);
});

test("performs one lookup for connections that open concurrently", async () => {
  await using server = await ScriptedServer.start(json(setEvent("/a", "v", 7)));
  using lookup = vi.spyOn(dns, "lookup");
  await using client = new Client({ endpoints: [server.url.replace("127.0.0.1", "localhost")] });

  await Promise.all(Array.from({ length: 5 }, () => client.keys.get("/a")));

  expect(lookup.mock.calls.map(([name]) => name)).toEqual(["localhost"]);
});
