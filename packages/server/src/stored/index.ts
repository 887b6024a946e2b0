/**
 * Reads a member's stored state offline, without starting the member.
 *
 * @module @kv/server/stored
 */

export { StoredState } from "./stored-state.ts";
export { isNewerKvdRequired } from "../cluster/versions.ts";
export { summarize } from "./entry-summary.ts";
export type { EntrySummary } from "./entry-summary.ts";
