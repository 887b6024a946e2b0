// What a program may get wrong with the keys of etcd; real moves are tried with kvctl.

import { afterEach, expect, test, vi } from "vitest";
import { V3Keys, type WriteOptions } from "./v3-keys.ts";

const OPTIONS = { endpoints: ["http://127.0.0.1:0"], tls: null, user: null, prefix: "/app", now: () => 0n };

afterEach(() => void vi.useRealTimers());

test.each(["/config/color", "/10/a", "1/a"])("%s is neither written nor removed", async (path) => {
  await using keys = new V3Keys(OPTIONS);
  const nodes = [{ path, value: "v", expiration: null, revision: 1 }];
  const how = {} as WriteOptions; // it does not come to that
  const refusal = `${path} is no path of the store`;

  await expect(keys.write({ gone: [], changed: nodes }, how)).rejects.toThrow(refusal);
  await expect(keys.write({ gone: nodes, changed: [] }, how)).rejects.toThrow(refusal);
  await expect(keys.remove(nodes, how)).rejects.toThrow(refusal);
});

test("an endpoint that is no URL is told at once, and leaves no timer", async () => {
  vi.useFakeTimers();
  await using keys = new V3Keys({ ...OPTIONS, endpoints: ["127.0.0.1:0"] });

  await expect(keys.read()).rejects.toThrow("Invalid URL");

  expect(vi.getTimerCount()).toBe(0);
});

test("no endpoint at all is refused", () => {
  expect(() => new V3Keys({ ...OPTIONS, endpoints: [] })).toThrow("endpoints has to be a list");
});
