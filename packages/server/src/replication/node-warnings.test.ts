import { expect, test } from "vitest";
import type { NodeEvents } from "@kv/raft/node";
import { silentLogger } from "../../../http/test/support/silent-logger.ts";
import { ManualClock } from "../../../http/test/support/manual-clock.ts";
import { logNodeWarnings } from "./node-warnings.ts";

test("warns about slow applies once a minute, and not during WAL replay", () => {
  const lines: unknown[] = [];
  const listeners: ((event: NodeEvents["applied"]) => void)[] = [];
  let isLive = false;
  const on = <Name extends keyof NodeEvents>(name: Name, listener: (event: NodeEvents[Name]) => void) => {
    if (name === "applied") listeners.push(listener as (typeof listeners)[number]);
    return () => undefined;
  };
  const logger = {
    ...silentLogger,
    warn: (message: string, fields?: object) => lines.push([message, fields]),
  };
  logNodeWarnings({ on }, { logger, clock: new ManualClock(), isLive: () => isLive });

  const apply = (event: NodeEvents["applied"]): void => listeners.forEach((listener) => listener(event));
  apply({ count: 9_000, durationMs: 500 });
  isLive = true;
  for (const durationMs of [99, 100.4, 200]) apply({ count: 2, durationMs });

  expect(lines).toEqual([
    [expect.any(String), { code: "slow-apply", entries: 2, durationMs: 100, suppressedCount: 0 }],
  ]);
});
