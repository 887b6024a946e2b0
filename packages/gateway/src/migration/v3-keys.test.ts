// Tests the argument checks of `V3Keys`. Real migrations are tested through kvctl.

import { afterEach, expect, test, vi } from "vitest";
import { V3Keys, type WriteOptions } from "./v3-keys.ts";

const OPTIONS = { endpoints: ["http://127.0.0.1:0"], tls: null, user: null, prefix: "/app", now: () => 0n };

afterEach(() => void vi.useRealTimers());

test.each(["/config/color", "/10/a", "1/a"])("rejects a write or delete of %s", async (path) => {
  await using keys = new V3Keys(OPTIONS);
  const nodes = [{ path, value: "v", expiration: null, revision: 1 }];
  const how = {} as WriteOptions; // never used
  const rejection = `${path} is not a store path`;

  await expect(keys.write({ gone: [], changed: nodes }, how)).rejects.toThrow(rejection);
  await expect(keys.write({ gone: nodes, changed: [] }, how)).rejects.toThrow(rejection);
  await expect(keys.remove(nodes, how)).rejects.toThrow(rejection);
});

test("rejects an invalid endpoint URL immediately and leaks no timer", async () => {
  vi.useFakeTimers();
  await using keys = new V3Keys({ ...OPTIONS, endpoints: ["127.0.0.1:0"] });

  await expect(keys.read()).rejects.toThrow("Invalid URL");

  expect(vi.getTimerCount()).toBe(0);
});

test("rejects an empty endpoint list", () => {
  expect(() => new V3Keys({ ...OPTIONS, endpoints: [] })).toThrow("endpoints must be a non-empty array");
});
