// Formats numbers, sizes and durations for display.

const NUMBER = new Intl.NumberFormat("en");

/** `1 key`, `2,000 keys`. */
export function count(amount: number, one: string, many: string = `${one}s`): string {
  return `${NUMBER.format(amount)} ${amount === 1 ? one : many}`;
}

/** Formats a quantity. Print an index without it, because kvctl accepts no separators. */
export function number(value: number): string {
  return NUMBER.format(value);
}

/** `200 B`, `1.5 KiB`. */
export function size(bytes: number): string {
  let value = bytes;
  let unit = "B";
  for (const next of ["KiB", "MiB", "GiB"]) {
    if (value < 1_024) break;
    value /= 1_024;
    unit = next;
  }
  return `${value < 10 && unit !== "B" ? value.toFixed(1) : Math.round(value)} ${unit}`;
}

/** Formats an approximate age: `3 s`, `4 min`, `2 h`, `5 days`. */
export function age(ms: number): string {
  const seconds = Math.floor(ms / 1_000);
  if (seconds < 1) return "now";
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3_600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 172_800) return `${Math.floor(seconds / 3_600)} h`;
  return `${Math.floor(seconds / 86_400)} days`;
}

/** Formats an exact countdown: `4:12`, `1:00:00`. */
export function clock(seconds: number): string {
  const [hours, minutes] = [Math.floor(seconds / 3_600), Math.floor(seconds / 60) % 60];
  return hours === 0 ? `${minutes}:${two(seconds % 60)}` : `${hours}:${two(minutes)}:${two(seconds % 60)}`;
}

function two(digits: number): string {
  return String(digits).padStart(2, "0");
}
