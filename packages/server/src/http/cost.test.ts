// Checks that the cost of a request depends on its size and not on which bytes it contains: no string is
// allocated per byte. The tests count calls instead of measuring time.

import type { HttpHandler } from "@kv/rafthttp/http";
import { afterEach, beforeEach, expect, test, vi, type MockInstance } from "vitest";
import { clientHandler } from "./client-handler.ts";
import { bodyOf, fakeRequest, type FakeRequestOptions } from "../../test/support/http/fake-request.ts";
import { MemoryServer } from "../../test/support/http/memory-server.ts";
import { silentLogger } from "../../../http/test/support/silent-logger.ts";

const SIZE = 100_000;
const STRAY = "\xff".repeat(SIZE);
const FORM = { "content-type": "application/x-www-form-urlencoded" };

let handler: HttpHandler;
let spies: MockInstance[];

beforeEach(() => {
  handler = clientHandler(new MemoryServer(() => 0n), { now: () => 0n, logger: silentLogger });
  spies = [
    vi.spyOn(String, "fromCharCode"),
    vi.spyOn(String, "fromCodePoint"),
    vi.spyOn(String.prototype, "slice"),
    vi.spyOn(String.prototype, "codePointAt"),
    vi.spyOn(Number.prototype, "toString"),
    vi.spyOn(TextDecoder.prototype, "decode"),
    vi.spyOn(TextEncoder.prototype, "encodeInto"),
  ];
});

afterEach(() => {
  vi.restoreAllMocks();
});

test.each<readonly [what: string, method: string, url: string, options: FakeRequestOptions]>([
  ["a value", "PUT", "/v2/keys/a", { headers: FORM, body: `value=${"%FF".repeat(SIZE)}` }],
  ["a value of controls", "PUT", "/v2/keys/a", { headers: FORM, body: `value=${"%08".repeat(SIZE)}` }],
  [
    "a value to compare with",
    "PUT",
    "/v2/keys/a",
    { headers: FORM, body: `prevValue=${"%FF".repeat(SIZE)}` },
  ],
  ["the name of a parameter", "PUT", "/v2/keys/a", { headers: FORM, body: "%FF".repeat(SIZE) }],
  ["a number", "PUT", "/v2/keys/a", { headers: FORM, body: `ttl=${"9".repeat(SIZE)}` }],
  ["a key", "GET", `/v2/keys/${STRAY}`, {}],
  ["a key that is written", "PUT", `/v2/keys/${STRAY}`, { body: "value=1" }],
  ["a path that is redirected", "GET", `/v2/keys//${STRAY}`, {}],
  ["a query that is redirected", "GET", `/v2/keys//?${STRAY}`, {}],
  ["the name of a user", "GET", `/v2/auth/users/${STRAY}`, {}],
  ["the id of a member", "DELETE", `/v2/members/${STRAY}`, {}],
])("%s with arbitrary bytes allocates no string per byte", async (_, method, url, options) => {
  const request = fakeRequest(method, url, options);
  for (const spy of spies) spy.mockClear();

  const response = await handler(request);
  let callCount = 0;
  for (const spy of spies) callCount += spy.mock.calls.length;

  expect((await bodyOf(response)).length).toBeGreaterThan(0);
  expect(callCount).toBeLessThan(SIZE / 100);
});
