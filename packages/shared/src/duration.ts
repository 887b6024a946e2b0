// Parses durations in the syntax of Go's `time.ParseDuration`.

const UNIT_MS: Readonly<Record<string, number>> = {
  ns: 1e-6,
  us: 1e-3,
  µs: 1e-3, // U+00B5
  μs: 1e-3, // U+03BC
  ms: 1,
  s: 1e3,
  m: 6e4,
  h: 36e5,
};
const DAY_MS = 864e5;
const TERM = /(\d+(?:\.\d*)?|\.\d+)([a-zµμ]+)/gy;

/**
 * Parses an unsigned duration such as `1m30s` into milliseconds, or returns null. Every number needs a unit.
 * `allowsDays` adds the unit `d`, which Go lacks.
 */
export function parseGoDurationMs(
  text: string,
  { allowsDays = false }: { readonly allowsDays?: boolean } = {},
): number | null {
  let durationMs = 0;
  let length = 0;
  for (const [term, amount, unit = ""] of text.matchAll(TERM)) {
    durationMs += Number(amount) * (allowsDays && unit === "d" ? DAY_MS : (UNIT_MS[unit] ?? Number.NaN));
    length += term.length;
  }
  return length === 0 || length < text.length || Number.isNaN(durationMs) ? null : durationMs;
}
