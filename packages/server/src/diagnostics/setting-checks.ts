// Diagnostic checks for settings whose effect depends on the feature level of the data.

import type { LogFields } from "@kv/http";
import { walSegmentBytes, processLimits } from "@kv/http/internal/memory";
import { SEGMENT_SIZE_BYTES } from "@kv/wal/internal";
import type { ServerConfig } from "../config/config.ts";
import { BASE_LEVEL, MAX_FEATURE_LEVEL } from "../config/feature-level.ts";
import { UPGRADE_COMMAND } from "../errors/upgrade-advice.ts";
import { HISTORY_WAL_BYTES } from "../replication/disk/storage.ts";
import type { MemberState } from "./checks.ts";
import type { Check } from "./runner.ts";

/** The WAL bytes of an entry with a 10-byte value. */
const SMALL_ENTRY_BYTES = 129;

/** The polls, one per second, for which a member that has just started may still be connecting to its peers. */
const BLOCKED_POLLS_MAX = 10;

type Retention = Pick<
  ServerConfig,
  "maxSnapshots" | "keepsHistory" | "maxWals" | "keepsWalHistory" | "snapshotCount" | "walSegmentBytes"
>;

export const HISTORY_SHORTENED = {
  code: "history-shortened",
  message: "retention limits shorten the history that kvctl undo can use",
} as const;

/** Returns the settings that keep less than the default does at feature level 3, as log fields, or null. */
export function shortRetention(config: Retention): LogFields | null {
  const { maxSnapshots, maxWals } = config;
  const segmentBytes = config.walSegmentBytes ?? walSegmentBytes(processLimits(), SEGMENT_SIZE_BYTES);
  const settings = [
    ...(config.keepsHistory !== true && isShort(maxSnapshots, config.snapshotCount * SMALL_ENTRY_BYTES)
      ? [`max-snapshots=${maxSnapshots}`]
      : []),
    ...(config.keepsWalHistory !== true && isShort(maxWals, segmentBytes) ? [`max-wals=${maxWals}`] : []),
  ];
  return settings.length === 0 ? null : { settings: settings.join(","), hint: "remove these settings" };
}

/** The newest file may have only just begun, so it does not count. */
function isShort(count: number, bytesPerFile: number): boolean {
  return count > 0 && (count - 1) * bytesPerFile < HISTORY_WAL_BYTES;
}

/** What becomes of the cluster's feature level. */
interface LevelOutlook {
  /** Whether the settings raise this cluster from level 0. */
  readonly wantsUpgrade: () => boolean;
  /** Returns the reason why the cluster cannot rise to the newest level, or null. */
  readonly obstacle: () => string | null;
}

/** Returns the checks of a member with these settings. */
export function settingChecks(
  config: ServerConfig,
  { wantsUpgrade, obstacle }: LevelOutlook,
): readonly Check<MemberState>[] {
  const staysAtLevel0 = ({ server }: MemberState): boolean => server.featureLevel === 0 && !wantsUpgrade();
  const retention = shortRetention(config);
  const hint = `to raise the level permanently, run: ${UPGRADE_COMMAND}`;
  const requestsNewest = config.featureLevel === MAX_FEATURE_LEVEL;
  let hasReported = false;
  let blockedPolls = 0;
  return [
    {
      // The level can be raised at any time.
      ...HISTORY_SHORTENED,
      severity: "warn",
      test(state) {
        if (retention === null || hasReported || staysAtLevel0(state)) return null;
        hasReported = true;
        return retention;
      },
    },
    {
      code: "initial-level-ignored",
      severity: "warn",
      message: "--initial-feature-level applies only to a new cluster; the data stays at a lower level",
      phase: "ready",
      test(state) {
        const { initialFeatureLevel = 0 } = config;
        const isIgnored = initialFeatureLevel > 0 && staysAtLevel0(state);
        return isIgnored ? { featureLevel: 0, initialFeatureLevel, hint } : null;
      },
    },
    {
      code: "features-off",
      severity: "notice",
      message: "feature level 0: transactions, leases, quotas, learners and the v3 API are off",
      phase: "ready",
      test: (state) => (staysAtLevel0(state) ? { hint } : null),
    },
    {
      code: "upgrade-available",
      severity: "notice",
      message: "feature level 4 adds writes that apply once and survive failover",
      phase: "ready",
      test: ({ server }) => (server.featureLevel === BASE_LEVEL && !requestsNewest ? { hint } : null),
    },
    {
      code: "upgrade-blocked",
      severity: "warn",
      message: "the feature level cannot be raised to 4 yet",
      test({ server }) {
        const reason = requestsNewest && server.featureLevel < MAX_FEATURE_LEVEL ? obstacle() : null;
        blockedPolls = reason === null ? 0 : blockedPolls + 1;
        return reason !== null && blockedPolls > BLOCKED_POLLS_MAX ? { reason } : null;
      },
    },
  ];
}
