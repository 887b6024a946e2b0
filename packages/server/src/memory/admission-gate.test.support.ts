// An admission gate with its own store and budget.

import { Store } from "@kv/store";
import type { LogFields, Logger } from "../runtime/logger.ts";
import { AdmissionGate } from "./admission-gate.ts";
import { MIN_LIMITS } from "./allocation.ts";
import { MemoryBudget } from "./budget.ts";
import type { ProcessLimits } from "./process-limits.ts";
import { QuotaTable } from "./quota-table.ts";

/** `codes` collects the code, or else the message, of each log line. */
export function gateOf(
  limits: ProcessLimits = MIN_LIMITS,
  peers: readonly (number | null)[] = [],
): { store: Store; budget: MemoryBudget; gate: AdmissionGate; codes: unknown[] } {
  const store = new Store({ namespaces: ["/0", "/1"], now: () => 0n });
  const codes: unknown[] = [];
  const log = (message: string, fields?: LogFields): void => void codes.push(fields?.["code"] ?? message);
  const logger: Logger = { debug: log, info: log, notice: log, warn: log, error: log, child: () => logger };
  const budget = new MemoryBudget({ limits, store, logger, now: () => 0 }, peers);
  return { store, budget, gate: new AdmissionGate(store, new QuotaTable(store), budget), codes };
}
