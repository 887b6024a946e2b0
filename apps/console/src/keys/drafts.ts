// Unsaved edits. A draft survives navigation and remembers its base value, so a save replaces only that
// value.

import { signal } from "@preact/signals";
import { Code, ConsoleError, isCode } from "../session/api.ts";
import type { Me } from "../session/me.ts";
import { isJson, joinJson, oneLineOf, spreadJson, type OneLine } from "./json.ts";
import { readValue, refresh } from "./shown.ts";
import { expiryOf, isSameContent, type StoredValue } from "./value.ts";
import { createValue, replaceValue, whileSame, describeError } from "./writes.ts";

/** An unsaved edit of one key. */
export interface Draft {
  /** The value that the draft replaces. */
  readonly base: StoredValue;
  readonly text: string;
  /** The text before editing. */
  readonly initialText: string;
  /** The TTL in seconds, as typed. "" means no TTL, and null keeps the key's current TTL or lease. */
  readonly ttl: string | null;
  /** The original spacing of single-line JSON. Null for other text. */
  readonly oneLine: OneLine | null;
  readonly isSaving: boolean;
  readonly problem: string | null;
}

type Drafts = ReadonlyMap<string, Draft>;

export const drafts = signal<Drafts>(new Map());
/** The drafts of a logged-out user, who may have been logged out only by a password change. */
let stashed: { readonly name: string | null; readonly drafts: Drafts } | null = null;

/**
 * Handles a change of user. A user who logs in keeps drafts made as a guest or before being logged out. A
 * user's drafts are never shown to anyone else.
 */
export function passDrafts(before: Me, now: Me): void {
  if (before.kind === "user" && now.kind !== "open") {
    const kept = Array.from(drafts.value, ([key, draft]) => [key, { ...draft, isSaving: false }] as const);
    stashed = { name: before.name, drafts: new Map(kept) };
    drafts.value = new Map();
  }
  if (now.kind !== "user") return;
  if (stashed?.name === now.name) drafts.value = new Map([...drafts.value, ...(stashed?.drafts ?? [])]);
  stashed = null;
}

/** Starts a draft unless the key already has one. */
export function beginDraft(value: StoredValue): void {
  if (drafts.value.has(value.key)) return;
  const oneLine = value.isJson ? oneLineOf(value.text) : null;
  const text = (oneLine === null ? value.text : spreadJson(value.text)).replaceAll("\r\n", "\n");
  put(value.key, {
    base: value,
    text,
    initialText: text,
    ttl: null,
    oneLine,
    isSaving: false,
    problem: null,
  });
}

export function changeDraft(key: string, change: Partial<Pick<Draft, "text" | "ttl">>): void {
  const draft = drafts.value.get(key);
  if (draft !== undefined) put(key, { ...draft, ...change, problem: null });
}

/** Discards a draft. */
export function dropDraft(key: string): void {
  const left = new Map(drafts.value);
  left.delete(key);
  drafts.value = left;
}

/** Reports whether the draft has unsaved changes. */
export function hasChanged({ text, initialText, ttl }: Draft): boolean {
  return text !== initialText || ttl !== null;
}

/** Reports whether another client changed the value since the draft began. */
export function hasConflict(draft: Draft, now: StoredValue): boolean {
  const { base } = draft;
  return now.modifiedIndex > base.modifiedIndex && !isSameContent(now, base) && !isSaved(draft, now);
}

/** Reports whether the draft is already stored, as after a save whose response was lost. */
function isSaved(draft: Draft, now: StoredValue): boolean {
  return draft.text !== draft.initialText && now.bytes === null && now.text === textOf(draft);
}

/** Saves a draft if the key still holds its base value. */
export function saveDraft(key: string): Promise<void> {
  return write(key, async (draft, ttl) => {
    try {
      await whileSame(draft.base, (now) =>
        replaceValue(now, textOf(draft), ttl === "keep" ? expiryOf(now) : ttl),
      );
    } catch (error) {
      if (!isCode(error, Code.CompareFailed)) throw error;
      const now = await readValue(key, new AbortController().signal);
      if (now === null || !isSaved(draft, now)) throw error;
    }
  });
}

/** Saves a draft over the conflicting value that the user has reviewed. */
export async function overwrite(key: string, seen: StoredValue): Promise<void> {
  const draft = drafts.value.get(key);
  if (draft === undefined) return;
  // Do not inherit a TTL or lease that only the conflicting value had.
  const ttl = draft.ttl ?? (expiryOf(draft.base) === null ? "" : null);
  put(key, { ...draft, base: seen, ttl });
  await saveDraft(key);
}

/** Recreates a deleted key from its draft. */
export function createFromDraft(key: string): Promise<void> {
  return write(key, async (draft, ttl) => {
    const { expiresAtMs } = draft.base;
    if (ttl === "keep" && expiresAtMs !== null && expiresAtMs <= performance.now())
      throw new ConsoleError("The original TTL has expired. Choose a new expiry.");
    await createValue(key, textOf(draft), ttl === "keep" ? expiryOf(draft.base) : ttl);
  });
}

async function write(
  key: string,
  save: (draft: Draft, ttl: number | "keep" | null) => Promise<void>,
): Promise<void> {
  const draft = drafts.value.get(key);
  if (draft === undefined || draft.isSaving) return;
  const ttl = parseTtl(draft.ttl);
  if (ttl === undefined) {
    put(key, { ...draft, problem: "The TTL must be a positive whole number of seconds." });
    return;
  }
  put(key, { ...draft, isSaving: true, problem: null });
  try {
    await save(draft, ttl);
    await refresh(); // refresh first, or the old value would flash
    if (isStillSaving(key)) dropDraft(key);
  } catch (error) {
    const problem = describeError(error);
    if (isStillSaving(key)) put(key, { ...draft, problem });
    await refresh();
  }
}

/** False if the draft was discarded during the save. The key may have a new draft by now. */
function isStillSaving(key: string): boolean {
  return drafts.value.get(key)?.isSaving === true;
}

/** Returns undefined for an invalid TTL. */
export function parseTtl(typed: string | null): number | "keep" | null | undefined {
  if (typed === null) return "keep";
  if (typed === "") return null;
  return /^\s*0*[1-9]\d{0,8}\s*$/.test(typed) ? Number(typed) : undefined;
}

/** Returns the text to store, restoring single-line JSON and the original line endings. */
function textOf({ text, oneLine, base }: Draft): string {
  if (oneLine !== null && isJson(text)) return joinJson(text, oneLine);
  return base.text.includes("\r\n") ? text.replaceAll("\n", "\r\n") : text;
}

function put(key: string, draft: Draft): void {
  drafts.value = new Map(drafts.value).set(key, draft);
}

/** Prompts before leaving the page with unsaved drafts. */
export function guardDrafts(): void {
  globalThis.addEventListener("beforeunload", (event) => {
    const all = [...drafts.value.values(), ...(stashed?.drafts.values() ?? [])];
    if (all.some(hasChanged)) event.preventDefault();
  });
}
