// Compares a node's behavior with a recording. Both sides are canonicalized, so that absent, zero and empty
// values are equal and sets are unordered.

import type { Message } from "../../../src/message.ts";
import type { TraceEvent, TraceMessage, TraceState } from "./trace-format.ts";

/** Drives one node through its recorded events. Each method returns the first difference, or null. */
export interface Comparer {
  start(recorded: TraceState): string | null;
  step(event: TraceEvent, received: Message | null): string | null;
}

/** Fields whose lists are unordered sets. */
const SETS: ReadonlySet<string> = new Set(["voters", "learners", "outgoing", "learnersNext"]);

/** Fields that are only meaningful within a recording. */
const NUMBERING: ReadonlySet<string> = new Set(["id"]);

/** Describes the first field that differs, or returns null. */
export function firstDifference(
  expected: Readonly<Record<string, unknown>>,
  actual: Readonly<Record<string, unknown>>,
  fields: Iterable<string>,
): string | null {
  for (const field of fields) {
    const wanted = canonical(expected[field]);
    const got = canonical(actual[field]);
    if (wanted !== got) return `${field}: recorded ${wanted}, got ${got}`;
  }
  return null;
}

/** Returns a string that is equal for equivalent values. */
function canonical(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(canonical).join(",")}]`;
  if (typeof value !== "object" || value === null) return JSON.stringify(value ?? null);
  const fields = Object.entries(value)
    .filter(([key, field]) => !NUMBERING.has(key) && !isZero(field))
    .map(([key, field]) => `${key}:${SETS.has(key) ? canonicalSet(field) : canonical(field)}`);
  return `{${fields.toSorted().join(",")}}`;
}

/** Groups messages by recipient, because order matters only per recipient. */
export function byRecipient(messages: readonly TraceMessage[]): Record<string, TraceMessage[]> {
  const groups: Record<string, TraceMessage[]> = {};
  for (const message of messages) (groups[message.to] ??= []).push(message);
  return groups;
}

function canonicalSet(value: unknown): string {
  return Array.isArray(value) ? `[${value.map(canonical).toSorted().join(",")}]` : canonical(value);
}

function isZero(value: unknown): boolean {
  if (value === undefined || value === null || value === 0 || value === "" || value === false) return true;
  if (value === "0") return true;
  return Array.isArray(value) && value.length === 0;
}
