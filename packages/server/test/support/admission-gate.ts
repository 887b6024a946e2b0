// An admission gate with its own store and budget.

import type { LogFields, Logger } from "@kv/http";
import { MIN_LIMITS, type ProcessLimits } from "@kv/http/internal/memory";
import { Store } from "@kv/store";
import { AdmissionGate } from "../../src/memory/admission-gate.ts";
import { MemoryBudget } from "../../src/memory/budget.ts";
import { QuotaTable } from "../../src/memory/quota-table.ts";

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
