// Formats approximate ages for display.

const UNITS = [
  ["day", 86_400],
  ["hour", 3_600],
  ["minute", 60],
] as const;

/** The formats by unit and display. The console formats an age per row, and creating a format is slow. */
const formats = new Map<string, Intl.NumberFormat>();

/**
 * Formats an age, rounded down, in the largest unit that it has at least two of: `3 hours`, or `3 hr` if `unitDisplay`
 * is "short". A negative age counts as 0.
 */
export function formatAge(ageMs: number, unitDisplay: "long" | "short" = "long"): string {
  const seconds = Math.max(0, Math.floor(ageMs / 1_000));
  const [unit, length] = UNITS.find(([, size]) => seconds >= 2 * size) ?? ["second", 1];
  const name = `${unit} ${unitDisplay}`;
  const format = formats.get(name) ?? new Intl.NumberFormat("en", { style: "unit", unit, unitDisplay });
  formats.set(name, format);
  return format.format(Math.floor(seconds / length));
}
