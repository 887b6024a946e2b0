// Parses the value of --at and --to, and formats times.

import { parseDurationMs } from "../flags/flags.ts";
import { argumentError } from "../errors/kvctl-error.ts";

/** Selects the state after a store index, or at a time. An age has been subtracted from this machine's clock. */
export type Moment = { readonly index: number } | { readonly unixMs: number; readonly isAge?: true };

const RFC_3339 = /^(\d{4}-\d\d-\d\d)[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)$/i;

/** @throws {KvctlError} E_ARGUMENT unless `text` is an index, an RFC 3339 time, or an age with a unit */
export function parseMoment(flag: string, text: string, nowMs: number): Moment {
  if (/^\d+$/.test(text) && Number.isSafeInteger(Number(text))) return { index: Number(text) };
  const isAge = /^\d.*[dhms]$/.test(text);
  const unixMs = isAge ? nowMs - (parseDurationMs(text) ?? NaN) : parseTime(text);
  if (unixMs >= 0) return isAge ? { unixMs, isAge } : { unixMs };
  throw argumentError(
    `--${flag} must be an index, a time such as 2030-01-31T09:00:00Z, or an age such as 90m or 2d`,
  );
}

function parseTime(text: string): number {
  const day = RFC_3339.exec(text)?.[1];
  // Date.parse turns February 30 into a day of March.
  return day !== undefined && new Date(day).getUTCDate() === Number(day.slice(-2)) ? Date.parse(text) : NaN;
}

export function formatTime(unixMs: number): string {
  return new Date(unixMs).toISOString();
}
