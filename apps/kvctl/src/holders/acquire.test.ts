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
