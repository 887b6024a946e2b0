import { setTimeout as delay } from "node:timers/promises";
import { systemClock } from "@kv/client";
import { startTestServer } from "@kv/client/testing";
import { expect, onTestFinished, test, vi } from "vitest";
import type { Call } from "../cli/command.ts";
import { Acquisition } from "./acquire.ts";

test("a wait that is shorter than connecting acquires a free lock, and reports a held one", async () => {
  await using server = await startTestServer();
  // Only the timers of the short wait fire, however slow the machine is.
  const after = systemClock.after.bind(systemClock);
  const timers = vi
    .spyOn(systemClock, "after")
    .mockImplementation((ms, run) => after(ms > 500 ? 60_000 : ms, run));
  onTestFinished(() => timers.mockRestore());
  const call = { connect: () => delay(20, { client: server.client }) } as unknown as Call;
  const acquire = () =>
    new Acquisition(call, "/job").acquire({ ttl: 60, signal: new AbortController().signal }, 1);

  await using held = await acquire();

  expect(held?.key).toMatch(/^\/job\//);
  expect(await acquire()).toBeNull();
});

test.each([
  ["/job", "/job", false, []],
  ["job", "/~relative/job", false, []],
  ["job", "job", true, [[expect.stringContaining("to share it, lock '/~relative/job'")]]],
  ["other", "job", true, []],
])("recognizes the v3 lock %s when it locks %s", async (name, directory, isFree, warnings) => {
  await using server = await startTestServer({ featureLevel: 3 });
  const { client } = server;
  await client.request("POST", "/v3/kv/put", { json: { key: btoa(name) } });
  await client.request("POST", "/v3/lease/grant", { json: { ID: 31, TTL: 600 } });
  await client.request("POST", "/v3/lock/lock", { json: { name: btoa(name), lease: 31 } });
  const warn = vi.fn();
  const session = { client, [Symbol.asyncDispose]: async () => {} };
  const call = { connect: async () => session, printer: { warn } } as unknown as Call;
  const acquisition = new Acquisition(call, directory);

  await using held = await acquisition.acquire({ ttl: 60, signal: new AbortController().signal }, 0);
  await acquisition[Symbol.asyncDispose]();

  expect([held !== null, warn.mock.calls]).toEqual([isFree, warnings]);
});
