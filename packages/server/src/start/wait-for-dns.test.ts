import { expect, test, vi } from "vitest";
import { systemHosts } from "@kv/rafthttp/internal";
import { rememberingLogger } from "../../test/support/server.ts";
import { waitForNames } from "./wait-for-dns.ts";

const URLS = ["http://b.example:2380", "http://c.example:2380"];

/** Mocks DNS so that a lookup succeeds only if `resolves` returns true. */
function mockDns(resolves: (name: string) => boolean) {
  return vi.spyOn(systemHosts, "lookup").mockImplementation((name, _options, callback) => {
    callback(resolves(name) ? null : new Error("no name server responds"), []);
  });
}

test("waits for DNS that comes up late", async () => {
  const lines: string[] = [];
  let lookupCount = 0;
  using _ = mockDns((name) => name === "c.example" && ++lookupCount === 2);

  await waitForNames(URLS, rememberingLogger(lines));

  expect(lookupCount).toBe(2);
  expect(lines).toStrictEqual([expect.stringContaining("code=waiting-for-dns")]);
});

test("stops at the timeout, and does not wait for IP addresses", async () => {
  const lines: string[] = [];
  using _ = mockDns(() => false);

  await waitForNames(URLS, rememberingLogger(lines), 0);
  await waitForNames(["http://10.0.0.2:2380", "http://[::1]:2380"], rememberingLogger(lines));

  expect(lines).toStrictEqual([]);
});

test("looks names up once in the transport's DNS cache if another URL has an IP address", async () => {
  using lookup = mockDns(() => false);

  await waitForNames([...URLS, "http://10.0.0.4:2380"], rememberingLogger([]));

  expect(lookup.mock.calls.map(([name]) => name)).toStrictEqual(["b.example", "c.example"]);
});
