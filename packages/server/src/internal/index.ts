/**
 * `@kv/server/internal`: wiring for kv's own packages, outside the compatibility policy.
 *
 * @internal
 * @module
 */

export {
  BASE_LEVEL,
  FEATURE_LEVELS,
  MAX_FEATURE_LEVEL,
  selectedLevel,
  type SelectedLevel,
} from "../config/feature-level.ts";
export { initialLevelOf } from "../config/config.ts";
export { UPGRADE_COMMAND } from "../errors/upgrade-advice.ts";
export { addressOf } from "../http/kv/address.ts";
export { isHangupIgnored } from "../runtime/nohup.ts";
export { committedEntries, entriesAppliedAtStart } from "../stored/committed.ts";
export { HISTORY_SHORTENED, shortRetention } from "../diagnostics/setting-checks.ts";
