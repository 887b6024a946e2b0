/**
 * `@kv/server/internal`: wiring for kv's own packages, outside the compatibility policy. `@kv/replica` imports it,
 * so it must not load the store.
 *
 * @internal
 * @module
 */

export { FEATURE_LEVELS, MAX_FEATURE_LEVEL } from "../config/feature-level.ts";
export { ADVISED_LEVEL, UPGRADE_COMMAND } from "../errors/upgrade-advice.ts";
export { listenKv as kvEngine } from "../http/engine/kv/kv.ts";
export { addressOf } from "../http/kv/address.ts";
export { warningsOnly } from "../runtime/logger.ts";
export { isHangupIgnored } from "../runtime/nohup.ts";
export { DivergenceGuard, isOutvoted, type Comparison } from "../guards/divergence-guard.ts";
export { MessageGate } from "../guards/message-gate.ts";
export { committedEntries, entriesAppliedAtStart } from "../stored/committed.ts";
export { HISTORY_SHORTENED, shortRetention } from "../diagnostics/setting-checks.ts";
