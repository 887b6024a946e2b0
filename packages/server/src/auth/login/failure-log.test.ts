import type { LogFields, Logger } from "@kv/http";
import { expect, test } from "vitest";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { rememberingLogger } from "../../../test/support/server.ts";
import { AuthFailureLog } from "./failure-log.ts";

const from = (address: string) => ({ remote: { address } });

test("rate-limits login failures per user and address", () => {
  const lines: string[] = [];
  let now = 0;
  const failures = new AuthFailureLog(rememberingLogger(lines), () => now);

  for (let n = 0; n < 1_000; n++) failures.failedLogin("ann", "wrong password", from("10.0.0.1"));
  failures.failedLogin("ann", "wrong password", from("10.0.0.2"));
  expect(lines).toHaveLength(2);
  for (let n = 0; n < 1_000; n++) failures.failedLogin(`u${n}`, "no such user", from("10.0.0.3"));
  expect(lines).toHaveLength(20);

  now = 60_000;
  failures.failedLogin("ann", "wrong password", from("10.0.0.1"));
  expect(lines).toHaveLength(21);
  expect(lines.at(-1)).toMatch(/code=login-failed user=ann .* suppressedCount=982\]/);
  expect(lines[1]).toContain("suppressedCount=999");
});

test("rate-limits denied requests separately from login failures", () => {
  const lines: (LogFields | undefined)[] = [];
  const log = (_message: string, fields?: LogFields): number => lines.push(fields);
  const logger: Logger = { ...silentLogger, info: log, warn: log };
  let now = 0;
  const failures = new AuthFailureLog(logger, () => now);
  const access = { key: "/web", isWrite: false, recursive: true };

  failures.permissionDenied("ann", { ...access, key: "/_" }, from("10.0.0.1")); // a client's probe
  for (let n = 0; n < 10; n++) failures.permissionDenied("ann", access, from("10.0.0.1"));
  for (let n = 0; n < 10; n++)
    failures.permissionDenied(null, { ...access, isWrite: true }, from("10.0.0.1"));
  expect(lines).toStrictEqual([
    {
      code: "permission-denied",
      user: "ann",
      permission: "read",
      key: "/web",
      recursive: true,
      from: "10.0.0.1",
      suppressedCount: 0,
    },
    {
      code: "guest-permission-denied",
      permission: "write",
      key: "/web",
      recursive: true,
      from: "10.0.0.1",
      suppressedCount: 9,
    },
  ]);

  for (let n = 0; n < 100; n++) failures.permissionDenied("ann", access, from(`10.0.1.${n}`));
  expect(lines).toHaveLength(20);
  failures.failedLogin("ann", "wrong password", from("10.0.0.1"));
  expect(lines.at(-1)).toMatchObject({ code: "login-failed" });

  now = 60_000;
  failures.permissionDenied("ann", access, from("10.0.0.1"));
  expect(lines.reduce((sum, fields) => sum + Number(fields?.["suppressedCount"]), 0)).toBe(100);
});
