import { expect, test } from "vitest";
import { rememberingLogger } from "../../test/support/server.ts";
import { requestLimiter } from "./request-limiter.ts";

const MIB = 2 ** 20;

test.each([
  [{}, 128, 1.5 * MIB, 0],
  [{ maxTxnOps: 0, maxRequestBytes: 1 }, 128, 1.5 * MIB, 2],
  [{ maxTxnOps: 10_000, maxRequestBytes: 10 * MIB }, 10_000, 10 * MIB, 0],
  [{ maxTxnOps: 1e9, maxRequestBytes: 1e9 }, 16_384, 32 * MIB, 2],
])("%o allows %i operations and %i bytes, with %i warnings", (config, operations, writeBytes, count) => {
  const lines: string[] = [];
  const limits = requestLimiter(config, { sharedBytes: 1e9 }, rememberingLogger(lines));
  expect(limits()).toMatchObject({ operations, writeBytes });
  expect(lines).toHaveLength(count);
});

test("follows the smallest budget, but never falls below the defaults", () => {
  const budget = { sharedBytes: 1e9 };
  const limits = requestLimiter({ maxTxnOps: 1e9, maxRequestBytes: 1e9 }, budget, rememberingLogger([]));
  budget.sharedBytes = 100 * MIB;
  expect(limits()).toMatchObject({ operations: 10_240, writeBytes: 10 * MIB });
  budget.sharedBytes = MIB;
  expect(limits()).toMatchObject({ operations: 128, writeBytes: 1.5 * MIB });
});
