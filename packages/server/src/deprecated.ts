// Released names that have been renamed or superseded. Each stays so that existing programs keep working.

import type { AdminHooks } from "./http/admin/admin-hooks.ts";
import { heapLimitBytes, heapUsageRatio } from "./memory/process-limits.ts";
import { validateRequest } from "./entries/v2/validate-request.ts";
import type { RequestContext, ReadinessLevel, MemberProbeResult } from "./api/server-api.ts";
import type { PeerLinkStats } from "./stats/metrics.ts";
import { waitUntilReady } from "./api/wait-ready.ts";

/** @deprecated Use {@link RequestContext}. */
export type Asker = RequestContext;

/** @deprecated Use {@link ReadinessLevel}. */
export type Need = ReadinessLevel;

/** @deprecated Use {@link MemberProbeResult}. */
export type MemberAnswer = MemberProbeResult;

/** @deprecated Use {@link PeerLinkStats}. */
export type PeerFigures = PeerLinkStats;

/** @deprecated Use {@link AdminHooks}. */
export type ProcessView = AdminHooks;

/** @deprecated Use {@link waitUntilReady}. */
export const whenKnown: typeof waitUntilReady = waitUntilReady;

/** @deprecated Use {@link validateRequest}. */
export const checkedRequest: typeof validateRequest = validateRequest;

/** @deprecated Use {@link heapLimitBytes}. */
export const heapRoomBytes: () => number = heapLimitBytes;

/** @deprecated Use {@link heapUsageRatio}. */
export const heapShare: () => number = heapUsageRatio;

/** Feature levels 0 and 1. The `featureLevel` options also accept later levels, so this type does not grow. */
export type FeatureLevel = 0 | 1;

/** The values of {@link FeatureLevel}, in ascending order. */
export const FEATURE_LEVELS: readonly FeatureLevel[] = Object.freeze([0, 1]);
