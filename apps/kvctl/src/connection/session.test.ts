import { afterEach, expect, test, vi } from "vitest";
import { isDeadline } from "../errors/format-error.ts";
import { FlagValues } from "../flags/flags.ts";
import { parseGlobals } from "../flags/global-flags.ts";
import { openSession } from "./session.ts";

afterEach(() => void vi.useRealTimers());

test.each([
  [{}, false],
  [{ "total-timeout": "5m" }, true],
])("with %j, a session that advances for eight minutes times out: %s", async (flags, timesOut) => {
  vi.useFakeTimers();
  const globals = parseGlobals(new FlagValues(new Map(Object.entries(flags)), new Map(), "kvctl"), {});
  await using session = await openSession({ globals, lists: true, sync: false } as never);

  vi.advanceTimersByTime(4 * 60_000);
  session.extendDeadline();
  vi.advanceTimersByTime(4 * 60_000);

  expect(session.signal?.aborted).toBe(timesOut);
  vi.advanceTimersByTime(61_000);
  expect(isDeadline(session.signal?.reason)).toBe(true);
});
