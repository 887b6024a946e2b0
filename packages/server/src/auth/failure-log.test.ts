import { expect, test } from "vitest";
import { silentLogger } from "../http/testing/silent-logger.ts";
import type { LogFields, Logger } from "../logger.ts";
import { rememberingLogger } from "../server.test.support.ts";
import { Refusals } from "./refusals.ts";

const from = (address: string) => ({ remote: { address } });

test("each user and address has one line a minute, and the rest is counted", () => {
  const lines: string[] = [];
  let now = 0;
  const refusals = new Refusals(rememberingLogger(lines), () => now);

  for (let n = 0; n < 1_000; n++) refusals.failedLogin("ann", "wrong password", from("10.0.0.1"));
  refusals.failedLogin("ann", "wrong password", from("10.0.0.2"));
  expect(lines).toHaveLength(2);
  for (let n = 0; n < 1_000; n++) refusals.failedLogin(`u${n}`, "no such user", from("10.0.0.3"));
  expect(lines).toHaveLength(20);

  now = 60_000;
  refusals.failedLogin("ann", "wrong password", from("10.0.0.1"));
  expect(lines).toHaveLength(22);
  expect(lines.at(-2)).toContain("more logins failed");
});

test("who lacks a right is named once a minute with the key, and hides nobody who guesses passwords", () => {
  const lines: [string, LogFields | undefined][] = [];
  const log = (message: string, fields?: LogFields): number => lines.push([message, fields]);
  const logger: Logger = { ...silentLogger, info: log, warn: log };
  let now = 0;
  const refusals = new Refusals(logger, () => now);
  const access = { key: "/web", isWrite: false, recursive: true };

  refusals.missingRight("ann", { ...access, key: "/_" }, from("10.0.0.1")); // a client that looks for a leader
  for (let n = 0; n < 10; n++) refusals.missingRight("ann", access, from("10.0.0.1"));
  for (let n = 0; n < 10; n++) refusals.missingRight(null, { ...access, isWrite: true }, from("10.0.0.1"));
  expect(lines).toStrictEqual([
    ["a user lacks a right", { user: "ann", right: "read", key: "/web", recursive: true, from: "10.0.0.1" }],
    [
      "guests lack a right, and no password was sent",
      { right: "write", key: "/web", recursive: true, from: "10.0.0.1" },
    ],
  ]);

  for (let n = 0; n < 100; n++) refusals.missingRight("ann", access, from(`10.0.1.${n}`));
  expect(lines).toHaveLength(20);
  refusals.failedLogin("ann", "wrong password", from("10.0.0.1"));
  expect(lines.at(-1)?.[0]).toBe("login failed");

  now = 60_000;
  refusals.missingRight("ann", access, from("10.0.0.1"));
  expect(lines.at(-2)).toStrictEqual(["more requests were refused in the same minute", { count: 100 }]);
});
