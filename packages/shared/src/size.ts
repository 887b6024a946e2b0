// Formats sizes for display. `Intl` has no binary units.

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];

/** Formats bytes with at most one decimal, such as `200 B` or `1.5 KiB`. `separator` precedes the unit. */
export function formatSize(sizeBytes: number, separator: string = " "): string {
  const power = Math.max(
    0,
    UNITS.findLastIndex((_, exponent) => sizeBytes >= 1_024 ** exponent),
  );
  return `${Number((sizeBytes / 1_024 ** power).toFixed(1))}${separator}${UNITS[power]}`;
}
