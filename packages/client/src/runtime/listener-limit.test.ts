import events from "node:events";
import { expect, test, vi } from "vitest";
import { Client } from "../client.ts";

// Only Node.js 20 limits the listeners of an AbortSignal by default, so the test checks the call.
test("removes the listener limit from the signal that all requests in flight share", async () => {
  using setMaxListeners = vi.spyOn(events, "setMaxListeners");

  await using client = new Client();

  expect(setMaxListeners).toHaveBeenCalledWith(0, client.closed);
});

test("starts in a runtime where every member of process throws", () => {
  vi.stubGlobal("process", new Proxy({}, { get: () => expect.unreachable("unsupported") }));
  try {
    expect(new Client({ endpoints: ["http://127.0.0.1:1"] }).closed.aborted).toBe(false);
  } finally {
    vi.unstubAllGlobals();
  }
});
