// Formats numbers and durations for display.

import { formatAge } from "@kv/shared/age";

const NUMBER = new Intl.NumberFormat("en");

/** `1 key`, `2,000 keys`. */
export function count(amount: number, one: string, many: string = `${one}s`): string {
  return `${NUMBER.format(amount)} ${amount === 1 ? one : many}`;
}

/** Formats a quantity. Print an index without it, because kvctl accepts no separators. */
export function number(value: number): string {
  return NUMBER.format(value);
}

/** Formats an approximate age: `now`, `3 sec`, `4 min`, `2 hr`, `5 days`. */
export function age(ms: number): string {
  return ms < 1_000 ? "now" : formatAge(ms, "short");
}

/** Formats an exact countdown: `4:12`, `1:00:00`. */
export function clock(seconds: number): string {
  const [hours, minutes] = [Math.floor(seconds / 3_600), Math.floor(seconds / 60) % 60];
  return hours === 0 ? `${minutes}:${two(seconds % 60)}` : `${hours}:${two(minutes)}:${two(seconds % 60)}`;
}

function two(digits: number): string {
  return String(digits).padStart(2, "0");
}
