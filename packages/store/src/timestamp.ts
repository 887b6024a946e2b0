// Formats and parses etcd's timestamps: RFC 3339 with up to nine fractional digits. Date lacks nanosecond
// precision, so the store uses bigint nanoseconds.

/* oxlint-disable no-restricted-globals -- Date serves only as a UTC calendar here, never as a clock */

/** Nanoseconds since 1970-01-01T00:00:00Z. "No expiration" is null, never 0n. */
export type UnixNanos = bigint;

/** Go's zero time, which means "no expiration" in snapshots. */
export const ZERO_TIME = "0001-01-01T00:00:00Z";

/** One second in the unit of {@link UnixNanos}. */
export const NANOS_PER_SECOND = 1_000_000_000n;
/** The Gregorian calendar repeats every 400 years. Whole eras are counted separately, because Date's range is limited. */
const NANOS_PER_ERA = 146_097n * 86_400n * NANOS_PER_SECOND;
/** Unlike RFC 3339, this accepts years of any length, because callers can set any expiration. */
const RFC_3339 = /^(-?\d{4,})-(\d\d)-(\d\d)T(\d\d):(\d\d):(\d\d)(?:\.(\d{1,9}))?(?:Z|([+-])(\d\d):(\d\d))$/;

/** The last minute formatted. Date is slow, and the expirations in a listing tend to be close together. */
let last = { minute: -1, text: "" };

/** Formats a timestamp in UTC, without trailing zeros in the fraction. */
export function formatTimestamp(nanos: UnixNanos): string {
  if (nanos < 0n || nanos >= NANOS_PER_ERA) {
    const eras = nanos / NANOS_PER_ERA - (nanos % NANOS_PER_ERA < 0n ? 1n : 0n);
    const near = formatTimestamp(nanos - eras * NANOS_PER_ERA);
    const year = BigInt(near.slice(0, 4)) + eras * 400n;
    return (year < 0n ? "-" : "") + String(year < 0n ? -year : year).padStart(4, "0") + near.slice(4);
  }
  const fraction = nanos % NANOS_PER_SECOND;
  const digits = fraction === 0n ? "" : `.${fraction.toString().padStart(9, "0").replace(/0+$/, "")}`;
  const seconds = Number(nanos / NANOS_PER_SECOND);
  const minute = Math.floor(seconds / 60);
  if (minute !== last.minute) last = { minute, text: new Date(minute * 60_000).toISOString().slice(0, 17) };
  return `${last.text}${String(seconds % 60).padStart(2, "0")}${digits}Z`;
}

/** Parses a timestamp with any zone offset. Returns null if it is malformed. */
export function parseTimestamp(text: string): UnixNanos | null {
  const match = RFC_3339.exec(text);
  if (match === null) return null;
  const part = (index: number): number => Number(match[index] ?? "0");
  const years = BigInt(match[1] ?? "") - 2_000n;
  const minutes = part(5) - (part(9) * 60 + part(10)) * (match[8] === "-" ? -1 : 1);
  const ms = Date.UTC(2_000 + Number(years % 400n), part(2) - 1, part(3), part(4), minutes, part(6));
  return (years / 400n) * NANOS_PER_ERA + BigInt(ms) * 1_000_000n + BigInt((match[7] ?? "").padEnd(9, "0"));
}
