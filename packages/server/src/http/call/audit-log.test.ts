import type { LogFields, Logger } from "@kv/http";
import { expect, test } from "vitest";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { fakeRequest } from "../../../test/support/http/fake-request.ts";
import { MemoryServer } from "../../../test/support/http/memory-server.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";

test("logs changes to users, roles and members, and failed logins", async () => {
  const lines: [string, LogFields | undefined][] = [];
  const log = (message: string, fields?: LogFields): number => lines.push([message, fields]);
  const logger: Logger = { ...silentLogger, notice: log, warn: log };
  const handler = checkedHandler(new MemoryServer(() => 0n), { now: () => 0n, logger });
  const send = async (method: string, url: string, options: { body?: string; as?: string } = {}) => {
    const authorization = options.as === undefined ? "" : `Basic ${btoa(options.as)}`;
    const headers = { authorization, "content-type": "application/json" };
    return (await handler(fakeRequest(method, url, { body: options.body ?? "", headers }))).status;
  };
  const as = "root:pw";

  await send("PUT", "/v2/auth/users/root", { body: '{"user":"root","password":"pw"}' });
  await send("PUT", "/v2/auth/enable");
  lines.length = 0;
  expect(await send("PUT", "/v2/auth/roles/r", { as, body: '{"role":"r"}' })).toBe(201);
  expect(await send("DELETE", "/v2/auth/roles/r", { as })).toBe(200);
  expect(await send("POST", "/v2/members", { as, body: '{"peerURLs":["http://h:1"]}' })).toBe(201);
  expect(await send("GET", "/v2/auth/users", { as })).toBe(200);
  expect(await send("DELETE", "/v2/auth/users/root", { as: "root:guess" })).toBe(401);
  expect(await send("GET", "/v2/keys/a", { as: "nobody:pw" })).toBe(401);

  const from = fakeRequest("GET", "/").remote.address;
  expect(lines).toStrictEqual([
    ["changed", { what: "/v2/auth/roles/r", by: "root", from }],
    ["deleted", { what: "/v2/auth/roles/r", by: "root", from }],
    ["changed", { what: "/v2/members", by: "root", from }],
    [
      "login failed",
      { code: "login-failed", user: "root", reason: "wrong password", from, suppressedCount: 0 },
    ],
    [
      "login failed",
      { code: "login-failed", user: "nobody", reason: "no such user", from, suppressedCount: 0 },
    ],
  ]);
});
