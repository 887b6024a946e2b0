// Texts that are being edited. They outlive a look at another key, and know what they were made from: a save replaces that
// and nothing else.

import { signal } from "@preact/signals";
import { ApiError, Code } from "../session/api.ts";
import type { Me } from "../session/me.ts";
import { isJson, joinJson, oneLineOf, spreadJson, type OneLine } from "./json.ts";
import { readValue, refresh } from "./shown.ts";
import { isSameContent, ttlOf, type StoredValue } from "./value.ts";
import { createValue, replaceValue, whileSame, whyNot } from "./writes.ts";

/** A text on its way. */
export interface Draft {
  /** What it replaces. */
  readonly base: StoredValue;
  readonly text: string;
  /** The text before anything was typed. */
  readonly initialText: string;
  /** Seconds, as typed; "" for never, null to keep what the key has when it is saved. */
  readonly ttl: string | null;
  /** How to write JSON that was on one line; null for any other text. */
  readonly oneLine: OneLine | null;
  readonly isSaving: boolean;
  readonly problem: string | null;
}

type Drafts = ReadonlyMap<string, Draft>;

export const drafts = signal<Drafts>(new Map());
/** The texts of somebody who is not logged in at the moment: perhaps only because his password was changed. */
let aside: { readonly name: string | null; readonly drafts: Drafts } | null = null;

/**
 * Another user has the page. Who logs in goes on with what he has typed as a guest, or before he was logged out; what a
 * user has typed nobody else sees.
 */
export function passDrafts(before: Me, now: Me): void {
  if (before.kind === "user" && now.kind !== "open") {
    const kept = Array.from(drafts.value, ([key, draft]) => [key, { ...draft, isSaving: false }] as const);
    aside = { name: before.name, drafts: new Map(kept) };
    drafts.value = new Map();
  }
  if (now.kind !== "user") return;
  if (aside?.name === now.name) drafts.value = new Map([...drafts.value, ...(aside?.drafts ?? [])]);
  aside = null;
}

/** Begins to edit a value, or goes on. */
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

/** Forgets a draft. */
export function dropDraft(key: string): void {
  const left = new Map(drafts.value);
  left.delete(key);
  drafts.value = left;
}

/** Whether there is something that would be lost. */
export function hasChanged({ text, initialText, ttl }: Draft): boolean {
  return text !== initialText || ttl !== null;
}

/** Whether somebody else has put another value there since the draft was begun. */
export function isOvertaken(draft: Draft, now: StoredValue): boolean {
  const { base } = draft;
  return now.modifiedIndex > base.modifiedIndex && !isSameContent(now, base) && !isSaved(draft, now);
}

/** Whether this is there already: a save whose answer was lost. */
function isSaved(draft: Draft, now: StoredValue): boolean {
  return draft.text !== draft.initialText && now.bytes === null && now.text === textOf(draft);
}

/** Saves a draft over what it was made from. */
export function saveDraft(key: string): Promise<void> {
  return write(key, async (draft, ttl) => {
    try {
      await whileSame(draft.base, (now) =>
        replaceValue(now, textOf(draft), ttl === "keep" ? ttlOf(now) : ttl),
      );
    } catch (error) {
      if (!(error instanceof ApiError && error.code === Code.CompareFailed)) throw error;
      const now = await readValue(key, new AbortController().signal);
      if (now === null || !isSaved(draft, now)) throw error;
    }
  });
}

/** Saves a draft over what is there now, which the user has seen. */
export async function overwrite(key: string, seen: StoredValue): Promise<void> {
  const draft = drafts.value.get(key);
  if (draft === undefined) return;
  // The time of their value goes with it.
  const ttl = draft.ttl ?? (draft.base.expiresAtMs === null ? "" : null);
  put(key, { ...draft, base: seen, ttl });
  await saveDraft(key);
}

/** Saves a draft whose key was deleted. */
export function createFromDraft(key: string): Promise<void> {
  return write(key, async (draft, ttl) => {
    const { expiresAtMs } = draft.base;
    if (ttl === "keep" && expiresAtMs !== null && expiresAtMs <= performance.now())
      throw new ApiError(0, 0, "The time that it had is over. Choose when it shall expire now.");
    await createValue(key, textOf(draft), ttl === "keep" ? ttlOf(draft.base) : ttl);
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
    put(key, { ...draft, problem: "The time must be a whole number of seconds." });
    return;
  }
  put(key, { ...draft, isSaving: true, problem: null });
  try {
    await save(draft, ttl);
    await refresh(); // first, or the old value would be seen once more
    if (isStillSaving(key)) dropDraft(key);
  } catch (error) {
    const problem = whyNot(error);
    if (isStillSaving(key)) put(key, { ...draft, problem });
    await refresh();
  }
}

/** Not when it was given up meanwhile: there may be another draft of this key by now. */
function isStillSaving(key: string): boolean {
  return drafts.value.get(key)?.isSaving === true;
}

/** undefined for what is no time. */
export function parseTtl(typed: string | null): number | "keep" | null | undefined {
  if (typed === null) return "keep";
  if (typed === "") return null;
  return /^\s*0*[1-9]\d{0,8}\s*$/.test(typed) ? Number(typed) : undefined;
}

/** What is written: on one line if it was, and with the line ends that it had. */
function textOf({ text, oneLine, base }: Draft): string {
  if (oneLine !== null && isJson(text)) return joinJson(text, oneLine);
  return base.text.includes("\r\n") ? text.replaceAll("\n", "\r\n") : text;
}

function put(key: string, draft: Draft): void {
  drafts.value = new Map(drafts.value).set(key, draft);
}

/** Asks before the page is left with texts that nobody has saved. */
export function guardDrafts(): void {
  globalThis.addEventListener("beforeunload", (event) => {
    const all = [...drafts.value.values(), ...(aside?.drafts.values() ?? [])];
    if (all.some(hasChanged)) event.preventDefault();
  });
}
