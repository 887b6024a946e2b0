// Derives the limits of v3 requests from the configuration and the memory budget. Every member decodes and applies a
// committed request, whatever its own settings are, so the ceilings follow the smallest budget in the cluster.

import type { Logger } from "@kv/http";
import type { ServerConfig } from "../config/config.ts";
import { DEFAULT_LIMITS, v3Limits, type V3Limits } from "../entries/v3/v3-limits.ts";
import type { MemoryBudget } from "./budget.ts";

/**
 * `max` bounds the time for which one entry blocks a member. `budgetBytes` is the budget that each operation or byte
 * needs, which testing/test/largest-requests.test.ts checks.
 */
const SETTINGS = {
  maxTxnOps: { flag: "--max-txn-ops", min: DEFAULT_LIMITS.operations, max: 16_384, budgetBytes: 10_240 },
  maxRequestBytes: {
    flag: "--max-request-bytes",
    min: DEFAULT_LIMITS.writeBytes,
    max: 2 ** 25,
    budgetBytes: 10,
  },
} as const;

/** Returns a function that returns the limits in force. It logs a warning for a setting that is out of range. */
export function requestLimiter(
  config: Pick<ServerConfig, "maxTxnOps" | "maxRequestBytes">,
  budget: Pick<MemoryBudget, "sharedBytes">,
  logger: Logger,
): () => V3Limits {
  let { sharedBytes } = budget;
  const limitOf = (name: keyof typeof SETTINGS): number => {
    const { flag, min, max, budgetBytes } = SETTINGS[name];
    const value = config[name] ?? min;
    const limit = Math.max(min, Math.min(value, max, Math.floor(sharedBytes / budgetBytes)));
    if (limit !== value)
      logger.warn("request limit is out of range", { code: "request-limit-adjusted", flag, value, limit });
    return limit;
  };
  const derive = (): V3Limits => v3Limits(limitOf("maxTxnOps"), limitOf("maxRequestBytes"));
  let limits = derive();
  return () => {
    if (sharedBytes === budget.sharedBytes) return limits;
    sharedBytes = budget.sharedBytes;
    return (limits = derive());
  };
}
